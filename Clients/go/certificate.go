package latchd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"
)

// A certificate is the directory with the files of this program.
type certificate struct {
	directory string
	latest[*tls.Config]
}

// newest returns the newest files that can be used. A set that is half copied changes nothing.
// A file system may hang, so a goroutine reads them, and a read that takes longer than patience
// serves only later calls.
func (c *certificate) newest(patience time.Duration) (*tls.Config, error) {
	done, began := c.refresh(func() (*tls.Config, error) { return readCertificate(c.directory) })
	if patience > 0 {
		select {
		case <-done:
		case <-time.After(patience - time.Since(began)):
		}
	}
	config, err := c.get()
	if config == nil && err == nil {
		err = fmt.Errorf("the files could not be read within %v", patience)
	}
	return config.Clone(), err
}

// readKeyPair takes the certificates in any order. The program's own is the one that fits the key.
func readKeyPair(directory string) (own tls.Certificate, err error) {
	chain, err := os.ReadFile(filepath.Join(directory, "tls.crt"))
	if err != nil {
		return own, err
	}
	key, err := os.ReadFile(filepath.Join(directory, "tls.key"))
	if errors.Is(err, os.ErrNotExist) {
		key = chain
	} else if err != nil {
		return own, err
	}
	own, err = tls.X509KeyPair(chain, key)
	for block, rest := pem.Decode(chain); err != nil && block != nil; block, rest = pem.Decode(rest) {
		rotated := string(rest) + "\n" + string(chain[:len(chain)-len(rest)])
		if other, err := tls.X509KeyPair([]byte(rotated), key); err == nil {
			return other, nil
		}
	}
	return own, err
}

func readCertificate(directory string) (*tls.Config, error) {
	own, err := readKeyPair(directory)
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

// A transport makes each handshake of a connection with the newest files.
type transport struct {
	credentials.TransportCredentials
	client     *Client
	connection *connection
}

func (t transport) Clone() credentials.TransportCredentials { return t }

func (t transport) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	patience := time.Second
	if t.connection.lane == ownLane && t.client.hadLease.Load() {
		// No renewal or release waits for a file. If the last files fail, the next try has newer ones.
		patience = 0
	}
	config, err := t.client.certificate.newest(patience)
	if err != nil {
		return nil, nil, err
	}
	t.connection.handshake.Store(nil)
	conn, info, err := credentials.NewTLS(config).ClientHandshake(ctx, authority, raw)
	if err != nil {
		t.connection.noteHandshake(err)
		return nil, nil, err
	}
	return watchedConn{conn, t.connection}, info, nil
}

// A watchedConn notes the refusal of the client's certificate. TLS 1.3 sends it after the
// handshake, and gRPC only says that the connection has closed.
type watchedConn struct {
	net.Conn
	connection *connection
}

func (c watchedConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	if err != nil {
		c.connection.noteHandshake(err)
	}
	return count, err
}

func (c *connection) noteHandshake(err error) {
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
	c.handshake.Store(&trouble)
}
