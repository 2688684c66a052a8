import LatchClient

/// Text in columns. Each column is as wide as its longest cell, with two spaces between columns.
/// A very long cell moves only the rest of its own row. The columns may have no titles.
struct Table {
    enum Alignment {
        case left
        case right
    }

    private static let widest = 64

    let columns: [(title: String, alignment: Alignment)]
    private(set) var rows: [[String]] = []
    /// The colours of the cells of each row, by column.
    private var tones: [[Int: Tone]] = []

    init(_ columns: [(title: String, alignment: Alignment)]) {
        self.columns = columns
    }

    /// Adds a row. Missing cells are empty, and extra cells are dropped.
    /// - Parameter tones: The colours of some cells, by column.
    /// - Parameter message: The last cell, if it has its escapes already.
    mutating func add(_ cells: [String], tones: [Int: Tone] = [:], message: String = "") {
        self.tones.append(tones)
        rows.append(
            columns.indices.map { $0 < cells.count ? printable(cells[$0]) : message })
    }

    /// Returns the title and the rows, without spaces at line ends and without a final line break.
    func rendered(_ paint: Paint = .none) -> String {
        let titles = [columns.map(\.title)].filter { !$0.allSatisfy(\.isEmpty) }
        let lines = titles + rows
        let lineTones = titles.map { _ in [:] } + tones
        let widths = columns.indices.map { column in
            lines.map { $0[column].count }.filter { $0 <= Self.widest }.max() ?? 0
        }
        return zip(lines, lineTones).map { line, tones in
            var text = ""
            for (column, cell) in line.enumerated() {
                let padding = String(repeating: " ", count: max(0, widths[column] - cell.count))
                let isLeft = columns[column].alignment == .left
                let painted = paint(cell, tones[column])
                text += column == 0 ? "" : "  "
                text += isLeft ? painted + padding : padding + painted
            }
            while text.last == " " { text.removeLast() }
            return text
        }.joined(separator: "\n")
    }
}
