import NIOCore
import Sockets

// PING frames, time limits of the connection, and the orderly end.

extension Connection {
    /// Five minutes.
    private static let sweepsWithOldCertificate = 300
    /// A day.
    private static let sweepsWithStranger = 86_400

    /// The client's SETTINGS frame completes the preface.
    func settingsReceived() {
        liveness.greeted()
    }

    /// Silent connections must not keep clients out. So only a caller that would be served may
    /// wait, and only while there is room.
    private var mayWaitUnused: Bool {
        guard !shared.isCrowded(for: client) else { return false }
        switch caller {
        case .known, .unchecked: return true
        case .nobody, .plaintext:
            return settings.servesStrangers || settings.admitsStrangers() == true
        }
    }

    /// Runs once for each tick of the shard's timer.
    func sweep() {
        allowances.sweep()
        switch liveness.sweep(isUnused: isUnused, mayWait: mayWaitUnused) {
        case .none:
            break
        case .ping:
            session?.ping()
            setNeedsFlush()
        case .closeUngreeted:
            report("no HTTP/2 preface in time")
            close()
        case .closeStalledHead:
            report("a request's headers did not end in time")
            session?.terminate()
            flushNow()
            closeAfterWrites()
        case .closeSilent:
            reportSilence()
            close()
        case .closeNow:
            close()
        }
        endOverdueCalls()
        renewIfOutdated()
        if let strangerReport, liveness.sweeps % Self.sweepsWithStranger == 0 {
            shared.events.report(strangerReport)
        }
    }

    /// Asks the client to connect again if an authority has left the server's files: the client's
    /// certificate may stand on it. Also asks a client with an old certificate from time to time,
    /// and once when its certificate comes near its end, because clients read their files only when
    /// they connect. A thousand clients do it within ten seconds, not at once.
    private func renewIfOutdated() {
        guard !endsForRenewal, let tls, let own = settings.credentials?.current else { return }
        let isAskedAgain = liveness.sweeps % Self.sweepsWithOldCertificate == 0
        guard
            tls.epoch != own.epoch
                || isAskedAgain && (tls.reviewClient(for: own) || isOutdated(beside: own))
        else { return }
        endsForRenewal = true
        let delay = Int64.random(in: 0...Int64(shard.members.count) * 10)
        loop.scheduleTask(in: .milliseconds(delay)) {
            self.drain()
            // Streams without an end are cut, as when a node stops.
            self.loop.scheduleTask(in: .seconds(1)) { self.cut() }
        }
    }

    /// Asks the client to open no new streams. Open streams continue to their end.
    func drain() {
        guard !isDraining, !isClosing else { return }
        isDraining = true
        guard let session else { return close() }
        session.submitShutdownNotice()
        setNeedsFlush()
        // The client may open streams until it reads the notice. The server accepts those too, so
        // it waits for about one round trip.
        loop.scheduleTask(in: .milliseconds(100)) {
            guard let session = self.session else { return }
            session.submitFinalGoAway()
            self.setNeedsFlush()
        }
    }

    /// Ends all calls with UNAVAILABLE and closes the connection.
    func cut() {
        forEachCall {
            $0.interrupt(with: GRPCStatus(.unavailable, "the server ends the connection"))
        }
        flushNow()
        closeAfterWrites()
    }

    /// The number of calls that their service has not finished.
    var openCalls: Int {
        var count = 0
        forEachCall { if $0.isOpen { count += 1 } }
        return count
    }
}
