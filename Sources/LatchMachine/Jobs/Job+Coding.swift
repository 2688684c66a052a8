import LatchCoding

// The bytes of jobs, in commands and in snapshots.

extension FieldSink {
    mutating func write(_ order: JobOrder) {
        switch order {
        case .expect(let expectation):
            write(UInt8(order.limitsFailures ? 4 : 1))
            write(expectation: expectation, withFailures: order.limitsFailures)
        case .pause(let reason, let author, let time):
            write(UInt8(2))
            write(reason)
            write(author)
            write(time)
        case .resume: write(UInt8(3))
        }
    }

    mutating func write(_ jobs: Jobs, layout: UInt16) {
        write(UInt32(jobs.rows.count))
        for (name, job) in jobs.rows {
            write(name)
            write(job.expectedSince)
            write(job.idleSince)
            write(expectation: job.expectation, withFailures: layout >= 11)
            write(job.lastSuccess != nil)
            if let success: Stamp = job.lastSuccess { write(success) }
            write(job.lastExitStatus != nil)
            if let status: UInt8 = job.lastExitStatus { write(status) }
            write(job.pause != nil)
            if let pause: Pause = job.pause { write(pause, layout: layout) }
            guard layout >= 11 else { continue }
            write(UInt32(job.shorterPauses.count))
            for pause in job.shorterPauses { write(pause, layout: layout) }
            write(job.tally != nil)
            guard let tally: Job.Tally = job.tally else { continue }
            write(tally.failures)
            write(tally.failedStarts)
            write(tally.hasWriterFailed)
        }
        if layout >= 11 { jobs.log.write(to: &self) }
    }

    private mutating func write(_ pause: Pause, layout: UInt16) {
        write(pause.author)
        write(pause.reason)
        write(pause.since)
        write(pause.end != nil)
        if let end: Stamp = pause.end { write(end) }
        if layout >= 11 { write(pause.person) }
    }

    private mutating func write(expectation: Expectation?, withFailures: Bool) {
        write(expectation != nil)
        guard let expectation else { return }
        write(expectation.successEveryMilliseconds)
        write(expectation.maxHeldMilliseconds)
        write(expectation.maxVacantMilliseconds)
        if withFailures { write(expectation.maxFailures != nil) }
        if let count: UInt32 = expectation.maxFailures { write(count) }
    }

    private mutating func write(_ stamp: Stamp) {
        write(stamp.logMilliseconds)
        write(stamp.wallMilliseconds)
    }
}

extension ByteReader {
    mutating func readJobOrder() throws(DecodingFailure) -> JobOrder {
        switch try read(UInt8.self, "job order") {
        case 1: return .expect(try readExpectation(withFailures: false))
        case 2:
            return .pause(
                reason: try readName("reason"), by: try readName("author"),
                milliseconds: try read(UInt64.self, "pause time"))
        case 3: return .resume
        case 4:
            let order: JobOrder = .expect(try readExpectation(withFailures: true))
            guard order.limitsFailures else {
                throw .invalid(field: "job order", reason: "it has another code")
            }
            return order
        case let other: throw .invalid(field: "job order", reason: "\(other) is not known")
        }
    }

    mutating func readJobs(limit: Int, layout: UInt16) throws(DecodingFailure) -> Jobs {
        var jobs: Jobs = Jobs()
        for _ in 0..<(try readCount("jobs", minimumBytesEach: 44)) {
            let name: PrimitiveName = try PrimitiveName(from: &self)
            var job: Job = Job(at: try readStamp())
            job.idleSince = try readStamp()
            job.expectation = try readExpectation(withFailures: layout >= 11)
            if try readBool("has success") { job.lastSuccess = try readStamp() }
            if try readBool("has status") { job.lastExitStatus = try read(UInt8.self, "status") }
            if try readBool("is paused") { job.pause = try readPause(layout: layout) }
            if layout >= 11 {
                let most: Int = job.pause == nil ? 0 : Job.mostShorterPauses
                for _ in 0..<(try readCount("shorter pauses", minimumBytesEach: 29, limit: most)) {
                    job.shorterPauses.append(try readPause(layout: layout))
                }
                if try readBool("has tally") { job.tally = try readTally() }
            }
            guard jobs.rows.last.map({ $0.key < name }) ?? true,
                job.expectation?.isValid ?? (job.pause != nil),
                job.pause == nil || !name.isInKeyNamespace
            else { throw .invalid(field: "job", reason: "it is out of order, or cannot be") }
            jobs[name] = job
            guard max(jobs.expectations, jobs.pauses) <= limit else {
                throw .invalid(field: "jobs", reason: "they are more than \(limit)")
            }
        }
        if layout >= 11 { jobs.log = try PauseLog(from: &self) }
        return jobs
    }

    private mutating func readPause(layout: UInt16) throws(DecodingFailure) -> Pause {
        Pause(
            author: try readName("author"), reason: try readName("reason"),
            since: try readStamp(), end: try readBool("has end") ? try readStamp() : nil,
            person: layout >= 11 ? try readName("person") : "")
    }

    private mutating func readTally() throws(DecodingFailure) -> Job.Tally {
        var tally: Job.Tally = Job.Tally()
        tally.failures = try read(UInt32.self, "failures")
        tally.failedStarts = try read(UInt32.self, "failed starts")
        tally.hasWriterFailed = try readBool("has writer failed")
        return tally
    }

    private mutating func readExpectation(withFailures: Bool) throws(DecodingFailure)
        -> Expectation?
    {
        guard try readBool("has expectation") else { return nil }
        return Expectation(
            successEvery: try read(UInt64.self, "success every"),
            maxHeld: try read(UInt64.self, "max held"),
            maxVacant: try read(UInt64.self, "max vacant"),
            maxFailures: (withFailures ? try readBool("limits failures") : false)
                ? try read(UInt32.self, "max failures") : nil)
    }

    private mutating func readStamp() throws(DecodingFailure) -> Stamp {
        Stamp(log: try read(UInt64.self, "log time"), wall: try read(UInt64.self, "wall time"))
    }
}
