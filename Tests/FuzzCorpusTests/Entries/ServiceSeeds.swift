import AtomixAPI
import LatchAPI
import SwiftProtobuf

extension ServiceCall {
    /// Calls of each method with all the fields of their requests.
    static var seeds: [[UInt8]] {
        singleSeeds + leaseSeeds + modeSeeds + [
            keepAlive.seed(0, beats), keepAlive.seed(1, beats), keepAlive.seed(2, beats),
            keepAlive.seed(1, Array(repeating: beats[0], count: 40)),
            keepAlive.seed(0, [tooManySessions]), reflect.seed(0, reflections),
        ]
    }

    private func seed(_ option: UInt8, _ message: some SwiftProtobuf.Message) -> [UInt8] {
        [rawValue, option] + Self.bytes(message)
    }

    private func seed(_ option: UInt8, _ parts: [some SwiftProtobuf.Message]) -> [UInt8] {
        [rawValue, option]
            + parts.flatMap { part in
                let bytes = Self.bytes(part)
                return bigEndianBytes(UInt16(bytes.count)) + bytes
            }
    }

    private static func bytes(_ message: some SwiftProtobuf.Message) -> [UInt8] {
        (try? message.serializedBytes()) ?? []
    }

    private static let latch = Latchd_V1_LatchName.with {
        $0.namespace = "apps"
        $0.name = "demo"
    }

    private static func session(_ id: UInt64) -> Latchd_V1_Session {
        .with {
            $0.latch = latch
            $0.id = id
        }
    }

    private static var singleSeeds: [[UInt8]] {
        let join = Latchd_V1_JoinRequest.with {
            $0.session = session(3)
            $0.participant = "beta"
            $0.requestID = 1
            $0.noWait = true
        }
        let leave = Latchd_V1_LeaveRequest.with {
            $0.session = session(3)
            $0.participant = "beta"
            $0.requestID = 2
        }
        let handOver = Latchd_V1_HandOverRequest.with {
            $0.latch = latch
            $0.session = session(3)
            $0.fencingToken = 9
            $0.to = "alpha"
            $0.requestID = 3
        }
        let byOperator = Latchd_V1_HandOverRequest.with {
            $0.latch = latch
            $0.fencingToken = 9
            $0.to = "alpha"
        }
        let publish = Latchd_V1_PublishRequest.with {
            $0.session = session(3)
            $0.fencingToken = 9
            $0.value = "host:1"
            $0.requestID = 4
        }
        let evict = Latchd_V1_EvictRequest.with {
            $0.latch = latch
            $0.participant = "beta"
            $0.sessionID = 3
            $0.fencingToken = 9
        }
        let delete = Latchd_V1_DeleteRequest.with {
            $0.latches = [latch, latch]
            $0.evenIfHeld = true
        }
        // The first number is the answer of the cluster: done, no such latch, or a reason for a
        // refusal.
        return [
            closeSession.seed(0, Latchd_V1_CloseSessionRequest.with { $0.session = session(3) }),
            self.join.seed(0, join), self.join.seed(1, join), self.leave.seed(0, leave),
            self.leave.seed(9, leave), self.handOver.seed(0, handOver),
            self.handOver.seed(10, handOver), self.handOver.seed(0, byOperator),
            self.publish.seed(0, publish), self.publish.seed(2, publish),
            self.evict.seed(0, evict), self.evict.seed(10, evict),
            self.delete.seed(0, delete), self.delete.seed(1, delete),
        ] + questionSeeds
    }

    private static var questionSeeds: [[UInt8]] {
        let open = Latchd_V1_OpenSessionRequest.with {
            $0.latch = latch
            $0.ttlMs = 5_000
        }
        let observe = Latchd_V1_ObserveRequest.with {
            $0.latch = latch
            $0.afterToken = 4
            $0.afterIndex = 6
            $0.heartbeatMs = 100
        }
        let history = Latchd_V1_HistoryRequest.with {
            $0.latch = latch
            $0.afterToken = 4
        }
        let check = Latchd_V1_CheckTokenRequest.with {
            $0.latch = latch
            $0.fencingToken = 9
        }
        let list = Latchd_V1_ListLatchesRequest.with {
            $0.namespace = "apps"
            $0.prefix = "d"
            $0.pageSize = 3
            $0.pageToken = "4:appsdemo"
        }
        let get = Latchd_V1_GetLatchRequest.with {
            $0.namespace = "apps"
            $0.name = "demo"
            $0.stale = true
        }
        return [
            openSession.seed(0, open), openSession.seed(12, open), self.observe.seed(0, observe),
            self.observe.seed(1, observe), self.history.seed(0, history),
            checkToken.seed(0, check), listLatches.seed(0, list), getLatch.seed(0, get),
        ]
    }

    private static var leaseSeeds: [[UInt8]] {
        // The request id chooses the place.
        let acquires = (1...6).map { (number: UInt64) in
            Latchd_V1_AcquireRequest.with {
                ($0.leaseID, $0.requestID, $0.latch) = (3, number, latch)
                ($0.participant, $0.value, $0.reportPosition) = ("beta", "host:1", number == 1)
                if number < 3 { $0.waitMs = 200 * (2 - number) }
                if number > 4 { ($0.slots, $0.minIntervalMs) = (1_000, 400 * 86_400_000) }
                if number == 4 { $0.slots = 3 }
            }
        }
        let watch = Latchd_V1_WatchLeaseRequest.with { ($0.leaseID, $0.knownLosses) = (3, 1) }
        let grant = Latchd_V1_GrantLeaseRequest.with { $0.ttlMs = 5_000 }
        let handOver = Latchd_V1_HandOverRequest.with {
            ($0.latch, $0.leaseID, $0.fencingToken, $0.to) = (latch, 3, 9, "alpha")
        }
        let publish = Latchd_V1_PublishRequest.with {
            ($0.latch, $0.leaseID, $0.fencingToken, $0.value) = (latch, 3, 9, "host:1")
        }
        let leave = Latchd_V1_LeaveRequest.with {
            ($0.session, $0.participant, $0.omitState) = (session(3), "beta", true)
        }
        let beat = Latchd_V1_KeepAliveRequest.with {
            $0.sessions = [session(3)]
            $0.leases = (3...6).map { (id: UInt64) in
                .with { ($0.leaseID, $0.knownLosses) = (id, id / 6) }
            }
        }
        var (tooMany, tooLong) = (acquires[5], acquires[5])
        tooMany.slots += 1
        tooLong.minIntervalMs += 1
        let inSlots = [999, 1_000].flatMap { (slot: UInt32) -> [[UInt8]] in
            var (handOver, publish) = (handOver, publish)
            (handOver.slot, publish.slot) = (slot, slot)
            let ended = Latchd_V1_ReleaseRequest.with {
                ($0.leaseID, $0.requestID, $0.exitStatus) = (3, 1, slot - 744)
            }
            return [
                self.handOver.seed(0, handOver), self.publish.seed(0, publish),
                release.seed(0, ended),
            ]
        }
        return (acquires + [tooMany, tooLong]).map { acquire.seed(0, $0) } + inSlots + [
            acquire.seed(1, acquires[0]), acquire.seed(3, acquires[0]),
            grantLease.seed(0, grant), grantLease.seed(17, grant),
            revokeLease.seed(0, Latchd_V1_RevokeLeaseRequest.with { $0.leaseID = 3 }),
            release.seed(0, Latchd_V1_ReleaseRequest.with { ($0.leaseID, $0.requestID) = (3, 1) }),
            watchLease.seed(0, watch), watchLease.seed(1, watch), self.handOver.seed(0, handOver),
            self.publish.seed(0, publish), self.leave.seed(0, leave),
            keepAlive.seed(0, [beat, beat]), keepAlive.seed(2, [beat]),
        ]
    }

    /// Each mode alone and with each other one, in both methods, and drains at their limits.
    private static var modeSeeds: [[UInt8]] {
        let other = Latchd_V1_LatchName.with { $0.name = "other" }
        let modes: [(inout Latchd_V1_AcquireRequest) -> Void] = [
            { $0.shared = true }, { $0.priority = -1 }, { $0.preemptDrainMs = 86_400_000 },
            { $0.also.append(other) }, { $0.hearsDrain = true }, { $0.waitMs = 0 },
            { $0.slots = 2 }, { $0.minIntervalMs = 5 },
        ]
        var seeds: [[UInt8]] = []
        for first in 0..<4 {
            for second in first..<modes.count {
                var request = Latchd_V1_AcquireRequest.with {
                    ($0.leaseID, $0.requestID, $0.latch, $0.participant) = (3, 1, latch, "beta")
                }
                modes[first](&request)
                if second == first { seeds.append(acquire.seed(0, request)) }
                modes[second](&request)
                seeds.append(acquireInMode.seed(0, request))
            }
        }
        let orders: [(to: String, evicts: Bool, time: UInt64)] = [
            ("alpha", false, 1), ("", true, 86_400_000), ("alpha", true, 1), ("", false, 1),
            ("", true, 0), ("", true, 86_400_001),
        ]
        return seeds
            + orders.map { order in
                let request = Latchd_V1_DrainRequest.with {
                    ($0.latch, $0.fencingToken, $0.slot) = (latch, 9, 999)
                    ($0.to, $0.evict, $0.drainMs) = (order.to, order.evicts, order.time)
                }
                return drain.seed(0, request)
            }
    }

    private static let beats: [Latchd_V1_KeepAliveRequest] = [
        .with {
            $0.sequence = 1
            $0.sessions = [session(3), session(4)]
        },
        .with { $0.sequence = 2 },
        .with {
            $0.sequence = 3
            $0.sessions = [session(5), session(6), session(7)]
        },
    ]

    private static let tooManySessions = Latchd_V1_KeepAliveRequest.with {
        $0.sessions = Array(repeating: Latchd_V1_Session(), count: 1_001)
    }

    private static let reflections: [Grpc_Reflection_V1_ServerReflectionRequest] = [
        .with {
            $0.host = "h"
            $0.listServices = "*"
        },
        .with { $0.fileByFilename = "latchd/v1/cluster.proto" },
        .with { $0.fileContainingSymbol = "latchd.v1.LatchService.Join" },
        .with { $0.allExtensionNumbersOfType = "latchd.v1.Session" },
        .with {
            $0.fileContainingExtension = .with {
                $0.containingType = "latchd.v1.Session"
                $0.extensionNumber = 7
            }
        },
        Grpc_Reflection_V1_ServerReflectionRequest(),
    ]
}
