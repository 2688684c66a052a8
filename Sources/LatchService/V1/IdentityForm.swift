import LatchAPI
import LatchNode
import RaftCore
import SwiftProtobuf

extension Latchd_V1_Identity {
    /// - Parameter own: The answering node, with its disk.
    init(_ status: NodeStatus, of own: Member, life: UInt64) {
        self.init()
        self.life = life
        // The id of a member whose admission is not committed may still go to another disk.
        for member in status.raft.configuration.members
        where member.disk != 0 && member.id.admittedAt <= status.raft.commitIndex {
            disks[member.id.rawValue] = member.disk
        }
        if own.disk != 0 { disks[own.id.rawValue] = own.disk }
        processes = status.sightings.map { sighting in
            .with {
                $0.server = sighting.server.rawValue
                $0.number = sighting.process
                $0.ageMs = sighting.ageMilliseconds
                $0.silenceMs = sighting.silenceMilliseconds
            }
        }
        rivals = status.rivalry.names
        standsBack = status.rivalry.standsBack
    }
}
