package latchd

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"example.com/latchd/internal/wire"
)

// A lane is a kind of calls with connections of its own.
type lane int

const (
	// ownLane has what keeps or frees a latch: renewals, losses, confirmations and releases.
	ownLane lane = iota
	// programLane has the waiters, observers and reads of the program.
	programLane
)

const (
	// streamsPerConnection is below the limit of common proxies, which is 100.
	streamsPerConnection int = 90
	// riderLimit is the number of open calls from which the renewals' connection takes none of the program.
	riderLimit int = 8
	// No failure retires a connection before this age, so that a crowd of failing calls makes few dials.
	shortestLife time.Duration = 100 * time.Millisecond
)

// A node is one endpoint of the cluster.
type node struct {
	address string
	book    addressBook
	// isListed is true for the user's endpoints, and false for the members that nodes have named.
	isListed bool
	// isDirect is true for the client address of exactly one member. Any other may be a balancer.
	isDirect    bool
	connections map[*connection]struct{}
	// roomy has the connections of each lane that can take a further stream. The last is the first choice.
	roomy [2][]*connection
	// racer is the newest connection that was made for a race.
	racer *connection
	// failedAt orders the nodes: calls go to the last winner, or to the one whose last failure is the oldest.
	failedAt int64
	// identity is the last answer to Status. It is nil if the node has failed to answer since.
	identity *identity
	// stranger is the name of the node's cluster, if that is not the client's.
	stranger string
	// Whether the node ever had the name, and the log, of the client's cluster.
	hadName, hadLog bool
}

type connection struct {
	*grpc.ClientConn
	lane    lane
	streams int
	// readyAt is the end of the handshake. It is zero while the connection is down.
	dialedAt, readyAt instant
	// A retired connection takes no new call, and closes after its last. An awaited one may end its
	// handshake before that, because the path may only be slow.
	isRetired, isAwaited bool
	// ip is the address that has accepted the connection.
	ip atomic.Pointer[string]
	// handshake is the trouble with certificates in the last handshake.
	handshake atomic.Pointer[string]
}

// first returns the connection for the next call of a lane, or nil.
func (n *node) first(lane lane) *connection {
	if roomy := n.roomy[lane]; len(roomy) > 0 {
		return roomy[len(roomy)-1]
	}
	return nil
}

// takesRider reports whether a call of the program should use the connection of the renewals. Behind
// a balancer, no other one is known to work.
func (n *node) takesRider() bool {
	own := n.first(ownLane)
	return !n.isDirect && (own == nil || own.streams < riderLimit)
}

// connect reserves a stream until node.free, so that no call waits for one. It needs c.mu, and does
// not wait for the network.
func (c *Client) connect(n *node, lane lane) (conn *connection, err error) {
	if conn = n.first(lane); conn == nil {
		if conn, err = c.dial(n, lane, false); err != nil {
			return nil, err
		}
	}
	n.reserve(conn)
	return conn, nil
}

// connectAnew is connect for a race. The connection is newer than since, and is retired unless it wins.
func (c *Client) connectAnew(n *node, since instant) (_ *connection, err error) {
	_, isOpen := n.connections[n.racer]
	if !isOpen || n.racer.dialedAt <= since || n.racer.streams >= streamsPerConnection {
		if n.racer, err = c.dial(n, ownLane, true); err != nil {
			return nil, err
		}
	}
	n.reserve(n.racer)
	return n.racer, nil
}

func (n *node) reserve(conn *connection) {
	if conn.streams++; conn.streams == streamsPerConnection {
		n.withdraw(conn)
	}
}

// withdraw offers a connection to no further call.
func (n *node) withdraw(conn *connection) {
	var others []*connection
	for _, other := range n.roomy[conn.lane] {
		if other != conn {
			others = append(others, other)
		}
	}
	n.roomy[conn.lane] = others
}

// offer makes an open connection the first choice.
func (n *node) offer(conn *connection) {
	if _, isOpen := n.connections[conn]; isOpen && !conn.isRetired && conn.streams < streamsPerConnection {
		n.withdraw(conn)
		n.roomy[conn.lane] = append(n.roomy[conn.lane], conn)
	}
}

func (n *node) free(conn *connection) {
	if conn.streams--; conn.isRetired {
		n.retire(conn)
	} else if conn.streams == streamsPerConnection-1 {
		n.offer(conn)
	}
}

func (n *node) retire(conn *connection) {
	conn.isRetired = true
	if n.withdraw(conn); conn.streams == 0 && !conn.isAwaited {
		delete(n.connections, conn)
		go conn.Close()
	}
}

func (n *node) retireAll() {
	for conn := range n.connections {
		conn.isAwaited = false
		n.retire(conn)
	}
}

// adopt makes a connection that works the first choice of its lane, and its address that of new ones.
func (n *node) adopt(conn *connection) {
	n.book.note(conn.ip.Load(), true)
	if conn != n.first(conn.lane) && conn.GetState() == connectivity.Ready {
		conn.isRetired = false
		n.offer(conn)
		n.prune()
	}
}

// blame sends the repetition of a failed call to another node, and over another connection if that
// may lead elsewhere. It needs c.mu.
func (c *Client) blame(n *node, conn *connection, sentAt instant, failure *Error) {
	c.cluster.demote(n)
	at, reason := now(), failure.status.Reason
	switch {
	case conn.isRetired || at-conn.dialedAt < shortestLife:
		return
	case reason == "overloaded":
		// A node with a hung disk says so too, but a busy one needs few handshakes.
		if n.isDirect || at-conn.dialedAt < 500*time.Millisecond {
			return
		}
	case reason != "" && reason != "no-leader" && reason != "outcome-unknown":
		return
	case conn.readyAt == 0:
		conn.isAwaited = conn.GetState() == connectivity.Connecting
	case n.isDirect || reason == "" && conn.readyAt-sentAt > at-conn.readyAt:
		// The same node would answer, or the handshake took most of the call's time.
		return
	}
	n.book.note(conn.ip.Load(), false)
	if n.retire(conn); len(c.leases) == 0 && reason == "" && !n.isDirect {
		// No renewal looks for a path that works.
		c.startSurvey()
	}
}

// watch follows the state of a connection. It retires one whose dial has failed, because gRPC would
// refuse all calls during its pause.
func (c *Client) watch(n *node, conn *connection) {
	for state := connectivity.Idle; state != connectivity.Shutdown && conn.WaitForStateChange(c.ctx, state); {
		if state = conn.GetState(); state == connectivity.TransientFailure {
			_ = c.sleep(c.ctx, conn.dialedAt+shortestLife-now())
		}
		c.mu.lock(true)
		switch conn.readyAt = 0; state {
		case connectivity.Ready:
			conn.readyAt = now()
			if other := n.first(conn.lane); conn.isAwaited && (other == nil || other.readyAt == 0) {
				n.adopt(conn)
			}
		case connectivity.TransientFailure:
			n.book.note(conn.ip.Load(), false)
			conn.isRetired = true
		}
		if conn.isAwaited = conn.isAwaited && state == connectivity.Connecting; conn.isRetired {
			n.retire(conn)
		}
		c.mu.Unlock()
	}
}

func (c *Client) dial(n *node, lane lane, isRacing bool) (_ *connection, err error) {
	conn := &connection{lane: lane, dialedAt: now(), isRetired: isRacing}
	// The successors of WithInsecure and Dial are missing in Debian 12.
	security := grpc.WithInsecure()
	if c.certificate != nil {
		security = grpc.WithTransportCredentials(transport{credentials.NewTLS(nil), c, conn})
	}
	conn.ClientConn, err = grpc.Dial("passthrough:///"+n.address, security, grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(wire.Codec{}), grpc.MaxCallRecvMsgSize(64<<20)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			socket, ip, err := c.openSocket(ctx, n, isRacing)
			if err == nil {
				conn.ip.Store(&ip)
			}
			return socket, err
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: grpcbackoff.DefaultConfig,
			// Slow renewals keep the place of a waiter, so the handshake of its connection may be as slow.
			MinConnectTimeout: 6 * most(c.patience, c.roundTrip),
		}),
		// Pings replace a connection whose packets vanish.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}),
		// Fixed windows switch off the pings with which gRPC estimates the bandwidth.
		grpc.WithInitialWindowSize(1<<20), grpc.WithInitialConnWindowSize(16<<20))
	if err != nil {
		return nil, newError(ErrInvalid, "", "%s: %v", n.address, err)
	}
	if n.connections == nil {
		n.connections = map[*connection]struct{}{}
	}
	n.connections[conn] = struct{}{}
	n.offer(conn)
	go c.watch(n, conn)
	return conn, nil
}

// prune closes the connections that a burst has left behind. Each lane keeps one with room.
func (n *node) prune() {
	for _, roomy := range n.roomy {
		for i, conn := range roomy {
			if conn.streams == 0 && i < len(roomy)-1 {
				n.retire(conn)
			}
		}
	}
}

// disconnect returns the connections. The caller closes them without c.mu, because that may block.
func (n *node) disconnect() (all []*connection) {
	for conn := range n.connections {
		all = append(all, conn)
	}
	n.connections, n.roomy = nil, [2][]*connection{}
	return all
}

func closeAll(connections []*connection) {
	for _, conn := range connections {
		_ = conn.Close()
	}
}

func (c *connection) judge(err error, trailer metadata.MD) *Error {
	if known, ok := err.(*Error); ok {
		return known
	}
	if trouble := c.handshake.Load(); trouble != nil && len(trailer) == 0 {
		return passing(ErrUnavailable, "certificate", "%s", *trouble)
	}
	return judge(err, trailer)
}
