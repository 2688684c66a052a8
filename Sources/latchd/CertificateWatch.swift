import Logging
import NIOPosix
import Sockets

/// Reads the certificates again when their files change, and warns before they end.
struct CertificateWatch {
    let credentials: LiveCredentials
    let logger: Logger

    private static let interval = Duration.seconds(10)
    private static let day = 86_400

    /// Runs until the task is cancelled.
    func run() async {
        var told: TLSFailure?
        var nextComplaint = ContinuousClock.now
        var reminders: Reminders = Reminders()
        while !Task.isCancelled {
            // A file may block, so a thread for such work reads it.
            let news = try? await NIOThreadPool.singleton.runIfActive { credentials.refresh() }
            switch news ?? .unchanged {
            case .unchanged: told = nil
            case .replaced:
                told = nil
                reminders = Reminders()
                logger.notice("new certificates are in use")
            case .unusable(let failure):
                guard failure != told || nextComplaint <= .now else { break }
                told = failure
                nextComplaint = .now + .seconds(Self.day)
                logger.warning(
                    "the certificates have changed, but cannot be used; the old ones stay",
                    metadata: ["reason": "\(failure)"])
            }
            for warning in reminders.due(of: credentials.current.nearEnds, at: .now) {
                logger.warning("\(warning)")
            }
            try? await Task.sleep(for: Self.interval)
        }
    }

    /// Spaces the warnings about each certificate.
    struct Reminders {
        private var next: [String: ContinuousClock.Instant] = [:]

        /// Returns the warnings to log now. Each comes daily, at least four times in its notice,
        /// and at once when the certificate has ended.
        mutating func due(of ends: [CertificateEnd], at now: ContinuousClock.Instant) -> [String] {
            next = next.filter { $0.value > now }
            return ends.compactMap { end -> String? in
                let key: String = end.hasEnded ? end.warning : end.name
                guard next[key] == nil else { return nil }
                next[key] = now + .seconds(end.hasEnded ? day : min(day, end.notice / 4))
                let effect: String =
                    end.hasEnded ? ": open connections go on, but no new one begins with it" : ""
                return "\(end.warning)\(effect); \(CertificateEnd.advice)"
            }
        }
    }
}
