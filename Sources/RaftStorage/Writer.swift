import RaftCore

/// The work of the writer thread: it makes all queued steps durable in one transaction, and reports
/// it.
struct Writer: Sendable {
    let connection: Connection
    let queue: PersistQueue
    let watermark: Watermark
    let options: StorageOptions
    /// The state row in the file when the writer starts.
    let state: StateRow
    var watch: FileWatch?

    /// Runs until the queue is closed and empty, then marks the database as cleanly closed.
    ///
    /// Nothing is retried (D1). After a failed fsync, the kernel may have dropped the pages, and a
    /// second fsync would still report success.
    func run(onPersisted: (PersistID) -> Void) throws(StorageFailure) {
        try connection.use { database in
            try JoinedWrites.within(database) { try write(to: database, onPersisted: onPersisted) }
        }
    }

    private func write(to database: Database, onPersisted: (PersistID) -> Void) throws {
        var writer = try BatchWriter(
            database, state: state, watermark: watermark, options: options)
        let checkpointer = Checkpointer(database, options: options)
        var awaiting: [@Sendable () -> Void] = []
        while let (persists, preparations) = queue.takeAll(waits: !writer.isPreparing) {
            for (image, done) in preparations {
                try writer.prepare(image)
                awaiting.append(done)
            }
            var batch = MergedBatch(after: writer.state)
            for persist in persists { try batch.add(persist) }
            try checkpointer.commitWillBegin()
            try writer.commit(batch)
            if !persists.isEmpty { onPersisted(batch.newestID) }
            while !writer.isPreparing, let done = awaiting.popLast() { done() }
            try checkpointer.commitDidEnd(othersWait: queue.hasWaiting)
        }
        _ = watch?.findLoss()
        try writer.mark(isOpen: false)
    }
}
