package latchd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/proto"
)

// A node is one address of the cluster.
type node struct {
	address string
	// isListed is true for the user's endpoints, and false for the members that nodes have named.
	isListed bool
	conn     *grpc.ClientConn
	// failedAt orders the nodes: calls go to the one whose last failure is the oldest.
	failedAt uint64
	// identity is the last answer to Status. It is nil if the node has failed to answer since.
	identity *identity
	// stranger is the name of the node's cluster, if that is not the client's.
	stranger string
	// Whether the node ever had the name, and the log, of the client's cluster.
	hadName, hadLog bool
	// handshake is the trouble with certificates on the last connection.
	handshake atomic.Pointer[string]
}

// connect needs c.mu. It does not wait for the network.
func (c *Client) connect(n *node) (*grpc.ClientConn, error) {
	if n.conn != nil {
		return n.conn, nil
	}
	// The successors of WithInsecure and Dial are missing in Debian 12.
	security := grpc.WithInsecure()
	if c.certificate != nil {
		security = grpc.WithTransportCredentials(transport{credentials.NewTLS(nil), c.certificate, n})
	}
	conn, err := grpc.Dial("passthrough:///"+n.address, security, grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(codec{}), grpc.MaxCallRecvMsgSize(64<<20)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: grpcbackoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second,
			},
			MinConnectTimeout: 2 * patience,
		}),
		// Pings replace a connection whose packets vanish.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}),
		// Fixed windows switch off the pings with which gRPC estimates the bandwidth.
		grpc.WithInitialWindowSize(1<<20), grpc.WithInitialConnWindowSize(16<<20))
	if err != nil {
		return nil, newError(ErrInvalid, "", "%s: %v", n.address, err)
	}
	n.conn = conn
	return conn, nil
}

func (c *Client) disconnect(n *node) {
	if conn := n.conn; conn != nil {
		n.conn = nil
		c.cancelSoon(func() { _ = conn.Close() })
	}
}

// codec is needed where gRPC has the first generation of Protobuf, as in Debian 12.
type codec struct{}

func (codec) Name() string                        { return "proto" }
func (codec) Marshal(message any) ([]byte, error) { return proto.Marshal(message.(proto.Message)) }
func (codec) Unmarshal(bytes []byte, message any) error {
	return proto.Unmarshal(bytes, message.(proto.Message))
}

// A certificate is the directory with the files of this program.
type certificate struct {
	directory string
	mu        sync.Mutex
	last      *tls.Config
}

// newest returns the newest files that can be used. A set that is half copied changes nothing.
func (c *certificate) newest() (*tls.Config, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	config, err := readCertificate(c.directory)
	if err == nil {
		c.last = config
	} else if c.last == nil {
		return nil, err
	}
	return c.last.Clone(), nil
}

func readCertificate(directory string) (*tls.Config, error) {
	chain, key := filepath.Join(directory, "tls.crt"), filepath.Join(directory, "tls.key")
	if _, err := os.Stat(key); errors.Is(err, os.ErrNotExist) {
		key = chain
	}
	own, err := tls.LoadX509KeyPair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("tls.crt and tls.key: %w", err)
	}
	text, err := os.ReadFile(filepath.Join(directory, "ca.crt"))
	if err != nil {
		return nil, err
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		return nil, errors.New("ca.crt has no certificate in PEM")
	}
	parsed := make([]*x509.Certificate, len(own.Certificate))
	for i, bytes := range own.Certificate {
		if parsed[i], err = x509.ParseCertificate(bytes); err != nil {
			return nil, fmt.Errorf("tls.crt: %w", err)
		}
	}
	cluster, _, err := verify(parsed, authorities, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return nil, fmt.Errorf("tls.crt: %w", err)
	}
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil },
		// A node is known by its URI name, whatever address leads to it. VerifyConnection checks
		// that name and the chain, in the place of the host name.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			theirs, role, err := verify(state.PeerCertificates, authorities, x509.ExtKeyUsageServerAuth)
			if err == nil && (theirs != cluster || role != "node") {
				err = fmt.Errorf("it is that of a %s of %q, not of a node of %q", role, theirs, cluster)
			}
			if err != nil {
				return untrusted{err}
			}
			return nil
		},
	}, nil
}

// verify checks a chain, and reads its name spiffe://CLUSTER/ROLE/NAME.
func verify(chain []*x509.Certificate, authorities *x509.CertPool, use x509.ExtKeyUsage) (cluster, role string, err error) {
	if len(chain) == 0 {
		return "", "", errors.New("there is no certificate")
	}
	options := x509.VerifyOptions{
		Roots: authorities, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{use},
	}
	for _, intermediate := range chain[1:] {
		options.Intermediates.AddCert(intermediate)
	}
	if _, err := chain[0].Verify(options); err != nil {
		return "", "", err
	}
	if names := chain[0].URIs; len(names) == 1 {
		if parts := strings.Split(names[0].String(), "/"); len(parts) == 5 && parts[0] == "spiffe:" {
			return parts[2], parts[3], nil
		}
	}
	return "", "", errors.New("it needs exactly one URI name, spiffe://CLUSTER/ROLE/NAME")
}

type untrusted struct{ error }

// A transport makes each TLS connection of a node with the newest files.
type transport struct {
	credentials.TransportCredentials
	certificate *certificate
	node        *node
}

func (t transport) Clone() credentials.TransportCredentials { return t }

func (t transport) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	config, err := t.certificate.newest()
	if err != nil {
		return nil, nil, err
	}
	t.node.handshake.Store(nil)
	conn, info, err := credentials.NewTLS(config).ClientHandshake(ctx, authority, raw)
	if err != nil {
		t.node.noteHandshake(err)
		return nil, nil, err
	}
	return watchedConn{conn, t.node}, info, nil
}

// A watchedConn notes the refusal of the client's certificate. TLS 1.3 sends it after the
// handshake, and gRPC only says that the connection has closed.
type watchedConn struct {
	net.Conn
	node *node
}

func (c watchedConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	if err != nil {
		c.node.noteHandshake(err)
	}
	return count, err
}

func (n *node) noteHandshake(err error) {
	var alert *net.OpError
	var trouble string
	switch {
	case errors.As(err, &untrusted{}):
		trouble = "the node's certificate is not trusted: " + err.Error()
	case errors.As(err, &alert) && alert.Op == "remote error":
		trouble = "the node refuses this certificate: " + alert.Err.Error()
	case errors.As(err, &tls.RecordHeaderError{}):
		trouble = "the node does not speak TLS"
	default:
		return
	}
	n.handshake.Store(&trouble)
}
