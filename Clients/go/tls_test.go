package latchd

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	pb "example.com/latchd/latchdv1"
)

// issue makes a certificate with a URI name, or an authority if there is no issuer.
func issue(t *testing.T, name string, issuer *tls.Certificate) *tls.Certificate {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	return issueWith(t, name, issuer, key, func(*x509.Certificate) {})
}

func issueWith(t *testing.T, name string, issuer *tls.Certificate, key crypto.Signer, change func(*x509.Certificate)) *tls.Certificate {
	uri, err := url.Parse("spiffe://" + name)
	must(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, URIs: []*url.URL{uri},
		NotAfter: time.Now().Add(time.Hour), IsCA: issuer == nil, BasicConstraintsValid: true,
	}
	if change(template); issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	bytes, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	must(t, err)
	leaf, err := x509.ParseCertificate(bytes)
	must(t, err)
	return &tls.Certificate{Certificate: [][]byte{bytes}, PrivateKey: key, Leaf: leaf}
}

func writeClient(t *testing.T, directory string, authority *tls.Certificate) {
	own := issue(t, "test/client/app", authority)
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	must(t, err)
	for file, block := range map[string]*pem.Block{
		"ca.crt": {Type: "CERTIFICATE", Bytes: authority.Leaf.Raw}, "tls.crt": {Type: "CERTIFICATE", Bytes: own.Leaf.Raw},
		"tls.key": {Type: "PRIVATE KEY", Bytes: key},
	} {
		must(t, os.WriteFile(filepath.Join(directory, file), pem.EncodeToMemory(block), 0o600))
	}
}

func serveTLS(t *testing.T, own, clientAuthority *tls.Certificate) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	config := &tls.Config{
		Certificates: []tls.Certificate{*own}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
	}
	config.ClientCAs.AddCert(clientAuthority.Leaf)
	server, f := grpc.NewServer(grpc.Creds(credentials.NewTLS(config))), newFake(t)
	pb.RegisterLatchServiceServer(server, f)
	pb.RegisterClusterServer(server, f)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func TestOnlyANodeOfTheOwnClusterIsTrusted(t *testing.T) {
	t.Parallel()
	ours, theirs, directory := issue(t, "ours", nil), issue(t, "theirs", nil), t.TempDir()
	writeClient(t, directory, ours)
	node := func(change func(*x509.Certificate)) string {
		return serveTLS(t, issueWith(t, "test/node/1", ours, curveKey(t, elliptic.P256()), change), ours)
	}
	for want, address := range map[string]string{
		"exactly one URI name":     node(func(c *x509.Certificate) { c.URIs, c.IPAddresses = nil, []net.IP{{127, 0, 0, 1}} }),
		"needs exactly one":        node(func(c *x509.Certificate) { c.URIs = append(c.URIs, ours.Leaf.URIs...) }),
		"key usage":                node(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }),
		"expired":                  node(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }),
		"unknown authority":        serveTLS(t, issue(t, "test/node/1", theirs), ours),
		`a client of "test"`:       serveTLS(t, issue(t, "test/client/web", ours), ours),
		`a node of "other"`:        serveTLS(t, issue(t, "other/node/1", ours), ours),
		"refuses this certificate": serveTLS(t, issue(t, "test/node/1", ours), theirs),
		"does not speak TLS":       newFake(t).address,
	} {
		_, err := open(t, Config{Endpoints: address, TLS: directory}).Acquire(context.Background(), "a")
		if expect(t, err, ErrDenied, "certificate"); !strings.Contains(err.Error(), want) {
			t.Errorf("%q does not say %q", err, want)
		}
	}
}

func TestDirectoryNamesTheEndpoints(t *testing.T) {
	directory := t.TempDir()
	writeClient(t, directory, issue(t, "spiffe://test", nil))
	path := filepath.Join(directory, "endpoints")
	t.Setenv("LATCHCTL_TLS", directory)
	t.Setenv("LATCHCTL_ENDPOINTS", "")
	check := func(config Config, want string) {
		t.Helper()
		client, err := New(config)
		must(t, err)
		defer client.Close()
		var got []string
		for _, n := range client.cluster.nodes {
			got = append(got, n.address)
		}
		if sort.Strings(got); strings.Join(got, ",") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
	check(Config{}, localEndpoints)
	for _, text := range []string{
		"a:1,b:2", "\ufeffa:1\r\nb:2\r\n", "# x:9\n\na:1 # y, z\n b:2,\n", "\xff\xfea\x00:\x001\x00,\x00b\x00:\x002\x00",
	} {
		must(t, os.WriteFile(path, []byte(text), 0o600))
		check(Config{}, "a:1,b:2")
	}
	for _, text := range []string{"", "# a:1", "a"} {
		must(t, os.WriteFile(path, []byte(text), 0o600))
		_, err := New(Config{})
		if expect(t, err, ErrInvalid, ""); !strings.Contains(err.Error(), path) {
			t.Error(err)
		}
	}
	check(Config{Endpoints: "c:3"}, "c:3")
	t.Setenv("LATCHCTL_ENDPOINTS", "d:4")
	check(Config{}, "d:4")
}

func curveKey(t *testing.T, curve elliptic.Curve) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	must(t, err)
	return key
}

// The layouts are those of "A CA of your own" in Docs/Security.md.
func TestEachLayoutOfCertificatesWorks(t *testing.T) {
	t.Parallel()
	block := func(kind string, bytes []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: bytes}))
	}
	text := func(c *tls.Certificate) string { return block("CERTIFICATE", c.Leaf.Raw) }
	root := issue(t, "root", nil)
	middle := issueWith(t, "middle", root, curveKey(t, elliptic.P256()), func(c *x509.Certificate) { c.IsCA = true })
	node := issue(t, "test/node/1", middle)
	bare := serveTLS(t, node, middle)
	node.Certificate = append(node.Certificate, middle.Leaf.Raw)
	chained := serveTLS(t, node, root)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	_, edKey, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	for _, signer := range []crypto.Signer{curveKey(t, elliptic.P256()), curveKey(t, elliptic.P384()), edKey, rsaKey} {
		own := text(issueWith(t, "test/client/app", middle, signer, func(c *x509.Certificate) {
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		}))
		bytes, err := x509.MarshalPKCS8PrivateKey(signer)
		must(t, err)
		key := block("PRIVATE KEY", bytes)
		for name, layout := range map[string]struct{ node, trusted, chain, key string }{
			"only the intermediate CA":  {bare, text(middle), own, key},
			"the intermediate CA twice": {chained, text(middle), own + text(middle), key},
			"only the root":             {chained, text(root), own + text(middle), key},
			"both CAs":                  {bare, text(root) + text(middle), own, key},
			"a further CA":              {bare, text(issue(t, "other", nil)) + text(middle), own, key},
			"the own certificate last":  {chained, text(root), text(root) + text(middle) + strings.TrimSpace(own), key},
			"the key in tls.crt":        {chained, text(root), text(middle) + key + own, ""},
		} {
			directory := t.TempDir()
			for file, content := range map[string]string{"ca.crt": layout.trusted, "tls.crt": layout.chain, "tls.key": layout.key} {
				if content != "" {
					must(t, os.WriteFile(filepath.Join(directory, file), []byte(content), 0o600))
				}
			}
			if _, err := open(t, Config{Endpoints: layout.node, TLS: directory}).Acquire(context.Background(), "a"); err != nil {
				t.Errorf("%s, with a %T: %v", name, signer, err)
			}
		}
	}
}

func TestNewConnectionTakesTheNewestWholeFiles(t *testing.T) {
	t.Parallel()
	old, renewed, directory := issue(t, "old", nil), issue(t, "new", nil), t.TempDir()
	oldNode := serveTLS(t, issue(t, "test/node/1", old), old)
	newNode := serveTLS(t, issue(t, "test/node/1", renewed), renewed)
	writeClient(t, directory, old)
	// A client connects at its first call.
	early, late := open(t, Config{Endpoints: oldNode, TLS: directory}), open(t, Config{Endpoints: newNode, TLS: directory})

	must(t, os.WriteFile(filepath.Join(directory, "tls.key"), []byte("-----BEGIN"), 0o600))
	_, err := early.Acquire(context.Background(), "a")
	must(t, err)
	writeClient(t, directory, renewed)
	_, err = late.Acquire(context.Background(), "a")
	must(t, err)
}

func TestNoReleaseWaitsForAFileThatHangs(t *testing.T) {
	t.Parallel()
	authority, directory := issue(t, "ours", nil), t.TempDir()
	writeClient(t, directory, authority)
	config := Config{Endpoints: serveTLS(t, issue(t, "test/node/1", authority), authority), TLS: directory}
	client := open(t, config)
	grant, err := client.Acquire(context.Background(), "a", TTL(time.Hour))
	must(t, err)

	// A pipe without a writer blocks its reader.
	file := filepath.Join(directory, "ca.crt")
	must(t, os.Remove(file))
	must(t, syscall.Mkfifo(file, 0o600))
	client.certificate.mu.Lock()
	// A connection that waited for this read would wait for an hour.
	client.certificate.reading, client.certificate.began = make(chan struct{}), time.Now().Add(time.Hour)
	client.certificate.mu.Unlock()
	client.mu.Lock()
	connections := client.cluster.nodes[0].disconnect()
	client.mu.Unlock()
	closeAll(connections)
	must(t, grant.Release())

	config.Timeout = time.Second
	_, err = New(config)
	expect(t, err, ErrInvalid, "")
	expectText(t, err.Error(), "could not be read within 1s")
}
