import ArgumentParser
import LatchClient
import LatchConsole

/// The option for the output of a question.
struct OutputOptions: ParsableArguments {
    @Flag(help: "Print JSON.")
    var json = false

    /// Prints the answer, as text for people or as JSON.
    func show(_ text: @autoclosure () -> String, _ value: @autoclosure () -> JSONObject) {
        Console.say(json ? value().text(pretty: true) : text())
    }
}

/// The options for the output of a change.
struct TellingOptions: ParsableArguments {
    @Flag(help: "Report the change as one line of JSON.")
    var json = false

    @Flag(name: .shortAndLong, help: "Print nothing on standard output.")
    var quiet = false

    /// Reports the change, as a sentence or as one line of JSON. Nil prints nothing.
    func say(
        _ line: @autoclosure () -> String?, _ value: @autoclosure () -> JSONObject?,
        with output: (String) -> Void = Console.say
    ) {
        if !quiet, let text: String = json ? value()?.text(pretty: false) : line() { output(text) }
    }
}

/// The options of every verb that changes a latch while others use it.
struct ChangeOptions: ParsableArguments {
    @Flag(help: "Do not ask for confirmation. delete needs it if there is no terminal.")
    var yes = false

    @OptionGroup var telling: TellingOptions
}
