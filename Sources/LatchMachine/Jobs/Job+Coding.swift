import LatchCoding

// The bytes of jobs, in commands and in snapshots.

extension FieldSink {
    mutating func write(_ order: JobOrder) {
        switch order {
        case .expect(let expectation):
            write(UInt8(1))
            write(expectation: expectation)
        case .pause(let reason, let author, let time):
            write(UInt8(2))
            write(reason)
            write(author)
            write(time)
        case .resume: write(UInt8(3))
        }
    }

    mutating func write(_ jobs: Jobs) {
        write(UInt32(jobs.rows.count))
        for (name, job) in jobs.rows {
            write(name)
            write(job.expectedSince)
            write(job.idleSince)
            write(expectation: job.expectation)
            write(job.lastSuccess != nil)
            if let success: Stamp = job.lastSuccess { write(success) }
            write(job.lastExitStatus != nil)
            if let status: UInt8 = job.lastExitStatus { write(status) }
            write(job.pause != nil)
            guard let pause: Pause = job.pause else { continue }
            write(pause.author)
            write(pause.reason)
            write(pause.since)
            write(pause.end != nil)
            if let end: Stamp = pause.end { write(end) }
        }
    }

    private mutating func write(expectation: Expectation?) {
        write(expectation != nil)
        guard let expectation else { return }
        write(expectation.successEveryMilliseconds)
        write(expectation.maxHeldMilliseconds)
        write(expectation.maxVacantMilliseconds)
    }

    private mutating func write(_ stamp: Stamp) {
        write(stamp.logMilliseconds)
        write(stamp.wallMilliseconds)
    }
}

extension ByteReader {
    mutating func readJobOrder() throws(DecodingFailure) -> JobOrder {
        switch try read(UInt8.self, "job order") {
        case 1: .expect(try readExpectation())
        case 2:
            .pause(
                reason: try readName("reason"), by: try readName("author"),
                milliseconds: try read(UInt64.self, "pause time"))
        case 3: .resume
        case let other: throw .invalid(field: "job order", reason: "\(other) is not known")
        }
    }

    mutating func readJobs(limit: Int) throws(DecodingFailure) -> Jobs {
        var jobs: Jobs = Jobs()
        for _ in 0..<(try readCount("jobs", minimumBytesEach: 44)) {
            let name: PrimitiveName = try PrimitiveName(from: &self)
            var job: Job = Job(at: try readStamp())
            job.idleSince = try readStamp()
            job.expectation = try readExpectation()
            if try readBool("has success") { job.lastSuccess = try readStamp() }
            if try readBool("has status") { job.lastExitStatus = try read(UInt8.self, "status") }
            if try readBool("is paused") {
                job.pause = Pause(
                    author: try readName("author"), reason: try readName("reason"),
                    since: try readStamp(), end: try readBool("has end") ? try readStamp() : nil)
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
        return jobs
    }

    private mutating func readExpectation() throws(DecodingFailure) -> Expectation? {
        guard try readBool("has expectation") else { return nil }
        return Expectation(
            successEvery: try read(UInt64.self, "success every"),
            maxHeld: try read(UInt64.self, "max held"),
            maxVacant: try read(UInt64.self, "max vacant"))
    }

    private mutating func readStamp() throws(DecodingFailure) -> Stamp {
        Stamp(log: try read(UInt64.self, "log time"), wall: try read(UInt64.self, "wall time"))
    }
}
