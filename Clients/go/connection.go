package latchd

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"example.com/latchd/internal/rules"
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
	// handshake is the trouble with certificates in the last handshake.
	handshake atomic.Pointer[string]
}

// connect reserves a stream until node.free, so that no call waits for one. It needs c.mu, and does
// not wait for the network.
func (c *Client) connect(n *node, lane lane) (*connection, error) {
	if len(n.roomy[lane]) == 0 {
		if err := c.dial(n, lane); err != nil {
			return nil, err
		}
	}
	last := len(n.roomy[lane]) - 1
	conn := n.roomy[lane][last]
	if conn.streams++; conn.streams == streamsPerConnection {
		n.roomy[lane] = n.roomy[lane][:last]
	}
	return conn, nil
}

func (n *node) free(conn *connection) {
	if _, isOpen := n.connections[conn]; isOpen && conn.streams == streamsPerConnection {
		n.roomy[conn.lane] = append(n.roomy[conn.lane], conn)
	}
	conn.streams--
}

func (c *Client) dial(n *node, lane lane) (err error) {
	conn := &connection{lane: lane}
	// The successors of WithInsecure and Dial are missing in Debian 12.
	security := grpc.WithInsecure()
	if c.certificate != nil {
		security = grpc.WithTransportCredentials(transport{credentials.NewTLS(nil), c, conn})
	}
	conn.ClientConn, err = grpc.Dial("passthrough:///"+n.address, security, grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(codec{}), grpc.MaxCallRecvMsgSize(64<<20)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: grpcbackoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second,
			},
			MinConnectTimeout: 2 * rules.Patience,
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

// codec is needed where gRPC has the first generation of Protobuf, as in Debian 12.
type codec struct{}

func (codec) Name() string                        { return "proto" }
func (codec) Marshal(message any) ([]byte, error) { return proto.Marshal(message.(proto.Message)) }
func (codec) Unmarshal(bytes []byte, message any) error {
	return proto.Unmarshal(bytes, message.(proto.Message))
}
