import Foundation
import LatchMachine
import SwiftProtobuf

// Conversions between the generated messages and the types of the state machine.

extension ByteString {
    init(_ data: Data) { self.init([UInt8](data)) }

    var data: Data { Data(bytes) }
}

extension KeyRange {
    init(_ key: Data, _ end: Data) { self.init(ByteString(key), end: ByteString(end)) }
}

extension Etcd_KeyValue {
    init(_ pair: KeyValue) {
        self.init()
        key = pair.key.data
        createRevision = Int64(clamping: pair.createRevision)
        modRevision = Int64(clamping: pair.modRevision)
        version = Int64(clamping: pair.version)
        value = pair.value.data
        lease = pair.lease
    }
}

extension Etcd_Event {
    init(_ event: KeyEvent, hasPrevious: Bool) {
        self.init()
        if let current = event.current {
            kv = Etcd_KeyValue(current)
        } else {
            type = .delete
            kv.key = event.key.data
            kv.modRevision = Int64(clamping: event.revision)
        }
        if hasPrevious, let previous = event.previous { prevKv = Etcd_KeyValue(previous) }
    }
}
