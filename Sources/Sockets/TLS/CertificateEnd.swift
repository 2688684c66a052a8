import CLatchOpenSSL

/// The end of one certificate, and the moment from which people are warned of it.
package struct CertificateEnd: Equatable, Sendable {
    /// The certificate, as the subject of a sentence.
    package let name: String
    /// The time until the end. Negative after it.
    package let secondsLeft: Int
    /// Warnings begin so many seconds before the end.
    package let notice: Int

    private static let day: Int = 86_400
    /// The notice of certificates that last for years.
    package static let longestNotice: Int = 60 * day

    /// - Parameter lifetime: The seconds from the begin to the end. The last tenth is the notice.
    package init(name: String, secondsLeft: Int, lifetime: Int) {
        self.name = name
        self.secondsLeft = secondsLeft
        notice = min(lifetime / 10, Self.longestNotice)
    }

    /// - Parameter leaf: The certificate that stands on this one. Its owner expects its notice,
    ///   also if an authority of a shorter life ends first.
    init(of certificate: OpaquePointer, named name: String, above leaf: OpaquePointer) {
        func lifetime(_ certificate: OpaquePointer) -> Int {
            seconds(from: X509_get0_notBefore(certificate), to: X509_get0_notAfter(certificate))
        }
        self.init(
            name: name, secondsLeft: remainingSeconds(of: certificate),
            lifetime: max(lifetime(certificate), lifetime(leaf)))
    }

    package var hasEnded: Bool { secondsLeft <= 0 }

    package var isNear: Bool { hasEnded || secondsLeft < notice }

    /// The same end, so many seconds later.
    func after(_ seconds: Int) -> CertificateEnd {
        CertificateEnd(name: name, secondsLeft: secondsLeft - seconds, lifetime: notice * 10)
    }

    /// The sentence that names the certificate and its end.
    package var warning: String {
        guard !hasEnded else { return "\(name) has ended" }
        let time: String =
            secondsLeft >= 2 * Self.day
            ? counted(secondsLeft / Self.day, "day", "days")
            : secondsLeft >= 7_200
                ? counted(secondsLeft / 3_600, "hour", "hours")
                : counted((secondsLeft + 59) / 60, "minute", "minutes")
        return "\(name) ends in \(time)"
    }

    /// The remedy for every such warning.
    package static let advice: String =
        "latchctl cert rotate, or the CA that you use, makes new ones"
}

/// Ends as they were at one moment. The monotonic clock moves them on.
struct NotedEnds: Sendable {
    private let ends: [CertificateEnd]
    let since: ContinuousClock.Instant = .now

    init(_ ends: [CertificateEnd]) { self.ends = ends }

    var current: [CertificateEnd] {
        let passed: Int = Int((ContinuousClock.now - since).components.seconds)
        return ends.map { $0.after(passed) }
    }
}

/// Returns the time until a certificate ends. Negative if it has ended.
package func remainingSeconds(of certificate: OpaquePointer) -> Int {
    seconds(from: nil, to: X509_get0_notAfter(certificate))
}

/// - Parameter begin: Nil stands for now.
private func seconds(from begin: UnsafePointer<ASN1_TIME>?, to end: UnsafePointer<ASN1_TIME>?)
    -> Int
{
    var (days, seconds): (Int32, Int32) = (0, 0)
    ASN1_TIME_diff(&days, &seconds, begin, end)
    return Int(days) * 86_400 + Int(seconds)
}

/// Returns the name of an authority for people. OpenSSL escapes every byte that is not printable.
func authorityName(_ certificate: OpaquePointer) -> String {
    var room: [CChar] = [CChar](repeating: 0, count: 200)
    X509_NAME_oneline(X509_get_subject_name(certificate), &room, Int32(room.count))
    let bytes: [UInt8] = room.prefix { $0 != 0 }.dropFirst().map(UInt8.init(bitPattern:))
    return "the CA \(quoted(String(decoding: bytes, as: UTF8.self)))"
}

/// Returns the certificates of a list of OpenSSL. They live as long as the list.
func certificates(in list: OpaquePointer?) -> [OpaquePointer] {
    (0..<max(0, tls_count(list))).compactMap { tls_certificate(list, $0) }
}
