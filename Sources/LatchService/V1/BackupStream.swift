import Foundation
import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import LatchServiceSupport
import NIOCore
import RaftCore
import Sockets
import SwiftProtobuf
import Synchronization

/// Lets a node make one backup at a time, because each needs as much memory as the whole state.
final class BackupDesk: Sendable {
    private let isTaken = Atomic(false)

    func take() -> Bool { !isTaken.exchange(true, ordering: .sequentiallyConsistent) }

    func leave() { isTaken.store(false, ordering: .sequentiallyConsistent) }
}

/// Answers one Backup call: first the summary, then each part of the file once the client has read
/// the one before.
final class BackupStream: @unchecked Sendable {
    private let call: Call
    private let service: LatchService
    private let desk: BackupDesk
    private let caller: Caller
    private let request: Latchd_V1_BackupRequest
    private var parts: [[UInt8]] = []
    private var hasDesk = false
    private var sent = 0
    private var fileBytes = 0

    init(
        _ call: Call, _ request: Latchd_V1_BackupRequest, of service: LatchService,
        at desk: BackupDesk
    ) {
        self.call = call
        self.service = service
        self.desk = desk
        self.request = request
        caller = call.backupCaller
    }

    // The closures of the call and of the node hold this object until both are done with it.
    deinit { if hasDesk { desk.leave() } }

    func start() {
        guard !request.stale else { return copy() }
        // After any linearizable read, this node has applied everything that was acknowledged.
        let sink = ResultSink(on: call.loop, canAskElsewhere: true) { [self] result in
            guard call.isOpen else { return }
            if case .access = result { copy() } else { call.fail(Subject().failure(result)) }
        }
        service.node.submit(.read(.access, sink), from: caller)
    }

    private func copy() {
        service.node.submit(
            .localCopy(
                Reply(on: call.loop) { [self] result in
                    guard call.isOpen else { return }
                    switch result {
                    case .success(let copy): encode(copy)
                    case .failure(let failure): call.fail(Failure(failure))
                    }
                }), from: caller)
    }

    private func encode(_ copy: MachineCopy) {
        // The caller has passed the gate now. So a caller without the right blocks nobody.
        hasDesk = desk.take()
        guard hasDesk else {
            let text = "nothing was done: this node makes another backup; try again later"
            return call.fail(Failure(.overloaded, text))
        }
        let (cluster, version, life) = (service.cluster, service.version, service.life)
        let now: UInt64 = copy.takenAtMilliseconds
        let lag: UInt64 = request.stale ? min(now, copy.ageMilliseconds ?? now) : 0
        call.send(
            Latchd_V1_BackupResponse.with {
                $0.summary.cluster = cluster
                $0.summary.node = UInt32(service.node.settings.server.number)
                $0.summary.index = copy.position.index.rawValue
                $0.summary.latches = UInt64(copy.latches)
                $0.summary.sessions = UInt64(copy.sessions)
                $0.summary.stateDigest = copy.digest
                $0.summary.stateTimeMs = now - lag
                if let age = copy.ageMilliseconds { $0.summary.ageMs = age }
            })
        service.node.runners.snapshots { [self] in
            let parts = copy.backup(cluster: cluster, life: life, version: version).encoded()
            call.loop.execute { [self] in
                self.parts = parts
                fileBytes = parts.reduce(0) { $0 + $1.count }
                call.onDrained = { [self] in sendNext() }
                sendNext()
            }
        }
    }

    private func sendNext() {
        guard call.isOpen else { return }
        guard sent < parts.count else {
            if !request.willConfirm {
                service.node.noteBackup(at: service.node.settings.wallClock())
            }
            return call.finish()
        }
        call.send(
            Latchd_V1_BackupResponse.with {
                $0.part = Data(parts[sent])
                $0.fileBytes = UInt64(fileBytes)
            })
        parts[sent] = []
        sent += 1
    }
}

extension LatchService {
    @Sendable func confirmBackup(
        _ call: Call, _ request: Latchd_V1_ConfirmBackupRequest
    ) throws(Failure) {
        if let name = call.backupCaller.name, !node.access.allows(name, .admin, on: nil) {
            throw Failure(NodeFailure.denied(Denial(caller: name, right: .admin, latch: nil)))
        }
        node.noteBackup(at: request.stateTimeMs)
        call.reply(Latchd_V1_ConfirmBackupResponse())
    }
}

extension Call {
    /// A node has the whole state anyway, so it needs no rule.
    fileprivate var backupCaller: Caller {
        if case .known(let identity) = caller, case .node = identity.role { return .unchecked }
        return caller
    }
}
