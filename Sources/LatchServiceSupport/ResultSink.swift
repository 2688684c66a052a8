package import LatchMachine
package import LatchNode
package import NIOCore

/// Passes the result of a request to the node on.
package final class ResultSink: ReplySink, @unchecked Sendable {
    package let loop: any EventLoop
    package let canAskElsewhere: Bool
    package let renewsElsewhere: Bool
    package let isSteady: Bool
    package let shownLatch: PrimitiveName?
    package let lateSink: (any ReplySink)?
    private let receive: (NodeResult) -> Void

    package init(
        on loop: any EventLoop, canAskElsewhere: Bool = false, showing name: PrimitiveName? = nil,
        late: (any ReplySink)? = nil, renewsElsewhere: Bool = false, isSteady: Bool = false,
        receive: @escaping (NodeResult) -> Void
    ) {
        self.loop = loop
        self.canAskElsewhere = canAskElsewhere
        self.renewsElsewhere = renewsElsewhere
        self.isSteady = isSteady
        shownLatch = name
        lateSink = late
        self.receive = receive
    }

    package func complete(_ result: NodeResult) { receive(result) }
}
