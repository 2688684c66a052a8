// Package latchd takes latches of a latchd cluster: locks and elections with a fencing token and a
// deadline that is safe.
//
// [Client.WithLatch] runs work under a latch once, and [Client.Elect] again after every loss. Both give a
// [Grant], whose context is cancelled before another participant can get the latch, even without
// the network. Only an operator can pass a latch on earlier.
//
// A latch alone does not protect data, because a program may be paused between its check and its
// write. Send [Grant.Token] with every write, and let the store refuse a smaller token than the
// largest it has seen.
package latchd

import (
	"context"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"example.com/latchd/internal/rules"
)

// Config says how to reach a cluster. The zero value takes the settings of latchctl.
type Config struct {
	// Endpoints has the client addresses of some or all nodes, as "host:port,host:port". The client
	// learns the other members. Default: $LATCHCTL_ENDPOINTS, else the file "endpoints" in the directory
	// TLS, else the ports 7401 to 7403 of 127.0.0.1.
	Endpoints string
	// TLS is the directory with ca.crt, tls.crt and tls.key, in PEM. The client reads it again for
	// each connection. Default: $LATCHCTL_TLS, else plaintext.
	TLS string
	// Cluster is the name that the cluster must have. Default: the name of the first that answers.
	Cluster string
	// Timeout limits a call with all its attempts, but not the wait in a queue. Default: 10 s.
	Timeout time.Duration
}

// A Client is safe for concurrent use, and one is enough for a program. Its participants with the
// same TTL share a lease. They still exclude each other as two programs do.
type Client struct {
	timeout     time.Duration
	certificate *certificate
	participant string
	network     network
	// Close closes closed at once. ctx ends when no block runs any more.
	closed chan struct{}
	ctx    context.Context
	stop   context.CancelFunc
	// The gates of the program's calls, of releases, and of confirmations. cleaning limits the releases
	// that are repeated in the background.
	asking, releasing, confirming, cleaning gate
	// longWait is the time after which a wait is logged.
	longWait time.Duration
	// The default TTL, the time for one node, and the time for Close. Only tests change them.
	ttl, patience, closeTime time.Duration

	log      journal
	hadLease atomic.Bool
	closing  sync.Once
	// isLingering is set if Close has met a running block.
	isLingering atomic.Bool

	// mu guards all state of the client, its nodes, leases and grants. No code of the program runs
	// under it, and that includes the methods of its contexts.
	mu       mutex
	isClosed bool
	// windings counts the running calls of windDown.
	windings int
	cluster  cluster
	leases   map[*lease]struct{}
	// roundTrip is the time that the last confirmed renewal took. It is zero without leases.
	roundTrip time.Duration
	// pools has the lease for new participants, by TTL.
	pools map[time.Duration]*pool
	// held has the valid grants.
	held map[seat]*place
	// told has the latches whose long wait was logged. Their other waiters add no line before toldUntil.
	told      map[seat]bool
	toldUntil instant
	// The client uses sessions until then, because the cluster has refused a lease.
	sessionsUntil time.Time
}

// A mutex lets renewals and loss signals pass the crowd of a burst, which waits at the door.
// Releases wait at the exit, so they pass that crowd, and a burst of them delays no renewal.
type mutex struct{ door, exit, inner sync.Mutex }

func (m *mutex) Lock()   { m.lock(false) }
func (m *mutex) Unlock() { m.inner.Unlock() }

func (m *mutex) lock(isUrgent bool) {
	if !isUrgent {
		m.door.Lock()
		defer m.door.Unlock()
	}
	m.inner.Lock()
}

// New makes a client. It connects at the first call.
func New(config Config) (*Client, error) {
	if config.Timeout < 0 {
		return nil, newError(ErrInvalid, "", "the timeout is negative: %v", config.Timeout)
	}
	host, _ := os.Hostname()
	c := &Client{
		timeout:     config.Timeout,
		participant: either(host, "go") + "-" + strconv.Itoa(os.Getpid()),
		network:     network{net.DefaultResolver.LookupHost, new(net.Dialer).DialContext},
		closed:      make(chan struct{}),
		asking:      make(gate, gateWidth),
		releasing:   make(gate, gateWidth),
		confirming:  make(gate, gateWidth),
		cleaning:    make(gate, gateWidth/2),
		longWait:    10 * time.Second,
		ttl:         10 * time.Second,
		patience:    rules.Patience,
		closeTime:   time.Second,
		held:        map[seat]*place{},
		leases:      map[*lease]struct{}{},
		pools:       map[time.Duration]*pool{},
	}
	if c.timeout == 0 {
		c.timeout = 10 * time.Second
	}
	directory := either(config.TLS, os.Getenv("LATCHCTL_TLS"))
	if directory != "" {
		c.certificate = &certificate{directory: directory}
		if _, err := c.certificate.newest(most(c.timeout, time.Second)); err != nil {
			return nil, newError(ErrInvalid, "", "the certificate in %q cannot be used: %v", directory, err)
		}
	}
	addresses, err := findEndpoints(either(config.Endpoints, os.Getenv("LATCHCTL_ENDPOINTS")), directory)
	if err != nil {
		return nil, err
	}
	c.cluster = cluster{name: config.Cluster, doubts: 1}
	c.cluster.sign()
	// A random start spreads the clients over the nodes.
	offset := int(dice() * float64(len(addresses)))
	for i := range addresses {
		c.cluster.nodes = append(c.cluster.nodes, &node{address: addresses[(offset+i)%len(addresses)], isListed: true})
	}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c, nil
}

// Close ends all grants and calls, and closes the connections. It waits at most a second for the
// cluster and the log, and always returns nil.
//
// The work of [Client.WithLatch] and [Client.Elect] is cancelled, and keeps its latch and the
// connections until it has returned. Close does not wait for that. Release other grants first: their
// work may still run, so their latches stay held until the TTL has passed.
func (c *Client) Close() error {
	c.closing.Do(c.windDown)
	return nil
}

// leaveBlock goes on with a Close that has met running work.
func (c *Client) leaveBlock() {
	if c.isLingering.Load() {
		c.windDown()
	}
}

// windDown ends the leases under which no block runs. After the last one it closes the connections.
func (c *Client) windDown() {
	var farewells []func(context.Context)
	c.mu.Lock()
	if !c.isClosed {
		c.isClosed = true
		close(c.closed)
	}
	for l := range c.leases {
		farewells = append(farewells, l.farewell()...)
	}
	if len(c.leases) > 0 {
		c.isLingering.Store(true)
	}
	c.windings++
	c.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), c.closeTime)
	defer cancel()
	together(ctx, farewells)
	c.log.flush(ctx.Done())

	var connections []*connection
	c.mu.Lock()
	if c.windings--; c.windings == 0 && len(c.leases) == 0 {
		c.stop()
		for _, n := range c.cluster.nodes {
			connections = append(connections, n.disconnect()...)
		}
	}
	c.mu.Unlock()
	go func() {
		closeAll(connections)
		cancel()
	}()
	<-ctx.Done()
}

// together makes the calls at the same time, and waits for all.
func together(ctx context.Context, calls []func(context.Context)) {
	var all sync.WaitGroup
	for _, call := range calls {
		all.Add(1)
		go func(call func(context.Context)) {
			defer all.Done()
			call(ctx)
		}(call)
	}
	all.Wait()
}

// sleep returns the error of ctx, or ErrClosed, if one of them ends the pause.
func (c *Client) sleep(ctx context.Context, pause time.Duration) error {
	return sleep(ctx, pause, c.ctx.Done())
}

func sleep(ctx context.Context, pause time.Duration, closed <-chan struct{}) error {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-closed:
		return errClosed()
	}
}

func least(a, b time.Duration) time.Duration { return rules.Least(a, b) }
func most(a, b time.Duration) time.Duration  { return rules.Most(a, b) }

func either(texts ...string) string {
	for _, text := range texts {
		if text != "" {
			return text
		}
	}
	return ""
}
