/// The paths and commands of a node that the package has installed, for messages that advise them.
package enum Installation {
    package static let configuration: String = "/etc/latchd/latchd.yaml"
    package static let bootstrap: String = "/usr/sbin/latchd-bootstrap"
    package static let stop: String = "systemctl stop latchd"
    package static let rejoin: String = "\(stop) && latchd-bootstrap --join --set-aside"

    /// How a node with old data joins anew. The writer of a message seldom knows how that node was
    /// installed, so this names both ways.
    package static let waysToRejoin: String =
        "latchd --config FILE --join --set-aside (with the package: \(rejoin))"
}
