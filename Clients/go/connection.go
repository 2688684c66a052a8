package latchd

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"example.com/latchd/internal/wire"
	pb "example.com/latchd/latchdv1"
)

// A lane is a kind of calls with connections of its own.
type lane int

const (
	// ownLane has what keeps or frees a latch: renewals, losses, confirmations and releases.
	ownLane lane = iota
	// programLane has the waiters, observers and reads of the program.
	programLane
)

// streamsPerConnection is below the limit of common proxies, which is 100.
const streamsPerConnection = 90

// A node is one address of the cluster.
type node struct {
	address string
	// isListed is true for the user's endpoints, and false for the members that nodes have named.
	isListed    bool
	connections map[*connection]struct{}
	// roomy has the connections of each lane that can take a further stream.
	roomy [2][]*connection
	// failedAt orders the nodes: calls go to the one whose last failure is the oldest.
	failedAt uint64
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
	// probedAt is the sending of the probe that has no answer yet, or zero.
	probedAt instant
	// roundTrip is the time of the quickest survey or probe. It keeps a slow network from counting as silent.
	roundTrip time.Duration
	// connectTimeout limits each of its attempts to connect.
	connectTimeout time.Duration
	isRetired      bool
	// handshake is the trouble with certificates in the last handshake.
	handshake atomic.Pointer[string]
}

func (c *connection) isSilent() bool { return c.probedAt != 0 && now()-c.probedAt > 2*c.roundTrip }

// isUnfit tells whether the connection is down, and has far less or far more time to connect than is due.
func (c *connection) isUnfit(due time.Duration) bool {
	return (3*c.connectTimeout < 2*due || c.connectTimeout > 3*due) && c.GetState() != connectivity.Ready
}

// connect reserves a stream until node.free, so that no call waits for one. It needs c.mu, and does
// not wait for the network.
func (c *Client) connect(n *node, lane lane) (*connection, error) {
	roomy, timeout := n.roomy[lane], 2*c.patience
	if lane == programLane {
		// Slow renewals keep the place of a waiter, so the handshake of its connection may be as slow.
		timeout = most(timeout, 6*c.roundTrip)
	}
	if last := len(roomy) - 1; last < 0 || roomy[last].isSilent() || roomy[last].isUnfit(timeout) {
		if err := c.dial(n, lane, timeout); err != nil {
			return nil, err
		}
	}
	conn := n.roomy[lane][len(n.roomy[lane])-1]
	n.reserve(conn)
	return conn, nil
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
	if _, isOpen := n.connections[conn]; isOpen && !conn.isRetired {
		n.withdraw(conn)
		n.roomy[conn.lane] = append(n.roomy[conn.lane], conn)
	}
}

func (n *node) free(conn *connection) {
	if conn.streams == streamsPerConnection {
		n.offer(conn)
	}
	if conn.streams--; conn.streams == 0 && conn.isRetired {
		delete(n.connections, conn)
		go conn.Close()
	}
}

// probeAll probes the connections of the renewals to all nodes. A firewall that has forgotten one
// has often forgotten all, and a TTL has no time to try them one after the other.
func (c *Client) probeAll() {
	c.mu.lock(true)
	defer c.mu.Unlock()
	for _, n := range c.cluster.nodes {
		for _, conn := range n.roomy[ownLane] {
			c.beginProbe(n, conn)
		}
	}
}

// beginProbe needs c.mu.
func (c *Client) beginProbe(n *node, conn *connection) {
	if conn.probedAt == 0 && !conn.isRetired && conn.GetState() == connectivity.Ready {
		n.reserve(conn)
		conn.probedAt = now()
		go c.probe(n, conn)
	}
}

// noteAnswer needs c.mu. A slow answer may have waited for the end of an outage, so the first one is checked.
func (c *Client) noteAnswer(n *node, conn *connection, elapsed time.Duration) {
	if conn.roundTrip == 0 && elapsed > 50*time.Millisecond {
		c.beginProbe(n, conn)
	}
	if conn.roundTrip == 0 || elapsed < conn.roundTrip {
		conn.roundTrip = elapsed
	}
}

// probe retires a connection that stays silent. Its open calls may still get their answers.
func (c *Client) probe(n *node, conn *connection) {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer time.AfterFunc(streamPatience, cancel).Stop()
	// This call costs a slow node little, and any empty message serves it. A refusal is an answer too,
	// and gRPC replaces a broken connection itself.
	_ = conn.Invoke(ctx, "/grpc.health.v1.Health/Check", &pb.StatusRequest{}, &pb.StatusRequest{})
	c.mu.lock(true)
	defer c.mu.Unlock()
	if conn.isRetired = ctx.Err() != nil; conn.isRetired {
		n.withdraw(conn)
	}
	elapsed := now() - conn.probedAt
	conn.probedAt = 0
	n.offer(conn)
	n.free(conn)
	c.noteAnswer(n, conn, elapsed)
}

func (c *Client) dial(n *node, lane lane, timeout time.Duration) (err error) {
	conn := &connection{lane: lane, connectTimeout: timeout}
	// The successors of WithInsecure and Dial are missing in Debian 12.
	security := grpc.WithInsecure()
	if c.certificate != nil {
		security = grpc.WithTransportCredentials(transport{credentials.NewTLS(nil), c, conn})
	}
	conn.ClientConn, err = grpc.Dial("passthrough:///"+n.address, security, grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(wire.Codec{}), grpc.MaxCallRecvMsgSize(64<<20)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: grpcbackoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second,
			},
			MinConnectTimeout: timeout,
		}),
		// Pings replace a connection whose packets vanish.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}),
		// Fixed windows switch off the pings with which gRPC estimates the bandwidth.
		grpc.WithInitialWindowSize(1<<20), grpc.WithInitialConnWindowSize(16<<20))
	if err != nil {
		return newError(ErrInvalid, "", "%s: %v", n.address, err)
	}
	if n.connections == nil {
		n.connections = map[*connection]struct{}{}
	}
	n.connections[conn], n.roomy[lane] = struct{}{}, append(n.roomy[lane], conn)
	return nil
}

// prune closes the connections that a burst has left behind. Each lane keeps one with room.
func (n *node) prune() {
	for lane, roomy := range n.roomy {
		n.roomy[lane] = nil
		for i, conn := range roomy {
			if conn.streams > 0 || i == len(roomy)-1 {
				n.roomy[lane] = append(n.roomy[lane], conn)
			} else {
				delete(n.connections, conn)
				go conn.Close()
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
