package latchd

import (
	"context"
	"errors"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// A site is a network in which the name "locks" has several addresses. All lead to one fake.
type site struct {
	sync.Mutex
	resolve func() ([]string, error)
	// An address is "frozen" if it accepts and never answers, "dark" if it does not accept, or "closed".
	faults map[string]string
	dials  []string
	open   map[*socket]bool
}

type socket struct {
	net.Conn
	site *site
	ip   string
}

func (s *socket) Read(buffer []byte) (int, error) {
	for {
		count, err := s.Conn.Read(buffer)
		if err != nil || s.site.fault(s.ip) == "" {
			return count, err
		}
	}
}

func (s *socket) Close() error {
	s.site.set(func() { delete(s.site.open, s) })
	return s.Conn.Close()
}

func (s *site) set(change func()) {
	s.Lock()
	defer s.Unlock()
	change()
}

func (s *site) fault(ip string) (fault string) {
	s.set(func() { fault = s.faults[ip] })
	return fault
}

func (s *site) name(ips ...string) {
	s.set(func() { s.resolve = func() ([]string, error) { return ips, nil } })
}

func (s *site) freeze(ip string) { s.set(func() { s.faults[ip] = "frozen" }) }

func (s *site) dialed() (ips []string) {
	s.set(func() { ips = append(ips, s.dials...) })
	return ips
}

func startSite(t *testing.T, ips ...string) (*site, *fake, *Client, context.Context) {
	f, _, ctx := start(t)
	s, client := &site{faults: map[string]string{}, open: map[*socket]bool{}}, open(t, Config{Endpoints: "locks:1"})
	s.name(ips...)
	client.network.lookup = func(context.Context, string) ([]string, error) {
		s.Lock()
		resolve := s.resolve
		s.Unlock()
		return resolve()
	}
	client.network.dial = func(ctx context.Context, kind, address string) (net.Conn, error) {
		ip, _, err := net.SplitHostPort(address)
		s.set(func() { s.dials = append(s.dials, ip) })
		if s.fault(ip) == "dark" {
			<-ctx.Done()
			return nil, ctx.Err()
		} else if err != nil || s.fault(ip) == "closed" {
			return nil, errors.New("connection refused")
		}
		conn, err := net.Dial(kind, f.address)
		if err != nil {
			return nil, err
		}
		own := &socket{conn, s, ip}
		s.set(func() { s.open[own] = true })
		return own, nil
	}
	return s, f, client, ctx
}

func awaitRenewal(t *testing.T, client *Client, grant *Grant) {
	t.Helper()
	goal := now() + time.Hour - time.Hour/1000
	hurry(client)
	until(t, client, func() bool { return grant.handle.member.Deadline() > goal })
}

func TestRenewalsTryEachAddressOfANameAndTheCallsFollow(t *testing.T) {
	s, f, client, ctx := startSite(t, "first")
	grant := take(ctx, t, client, "a")
	next(t, f.acquired)
	f.onAcquire(func(_ *pb.AcquireRequest, stream acquireStream) error {
		// Without a first answer, no time limit of the waiter is near.
		<-stream.Context().Done()
		return nil
	})
	const waiters = 2 * riderLimit
	results := make(chan error, waiters)
	for i := 0; i < waiters; i++ {
		go func() {
			_, err := client.Acquire(ctx, "b")
			results <- err
		}()
		next(t, f.acquired)
	}
	f.onAcquire(nil)
	s.name("first", "second", "::3")
	s.freeze("first")
	s.freeze("second")
	// The pings of gRPC would free the waiters too, but only after 300 of these renewals.
	for renewals := 0; len(results) < waiters; renewals++ {
		if awaitRenewal(t, client, grant); renewals == 50 {
			t.Fatal("the waiters have not followed")
		}
	}
	for i := 0; i < waiters; i++ {
		must(t, next(t, results))
	}
	must(t, grant.Release())
}

func TestRenewalsFollowANameToItsNewAddress(t *testing.T) {
	s, _, client, ctx := startSite(t, "old")
	grant := take(ctx, t, client, "a")
	before := len(s.dialed())
	s.set(func() { s.faults["old"] = "dark" })
	hurry(client)
	// The name changes while earlier dials hang.
	until(t, client, func() bool { return len(s.dialed()) >= before+2 })
	s.name("new")
	awaitRenewal(t, client, grant)
	must(t, grant.Release())
}

func TestLastAddressesServeWhileTheResolverFailsOrHangs(t *testing.T) {
	s, _, client, ctx := startSite(t, "first", "second", "third")
	s.set(func() { s.faults = map[string]string{"second": "closed", "third": "closed"} })
	grant := take(ctx, t, client, "a")
	s.set(func() {
		s.resolve = func() ([]string, error) { return nil, errors.New("no server") }
		s.faults = map[string]string{"first": "frozen", "third": "closed"}
	})
	awaitRenewal(t, client, grant)
	s.set(func() {
		s.resolve = func() ([]string, error) {
			<-client.ctx.Done()
			return nil, client.ctx.Err()
		}
		s.faults = map[string]string{"first": "frozen", "second": "frozen"}
	})
	awaitRenewal(t, client, grant)
}

func TestOneDialPassesRefusingAndSilentAddresses(t *testing.T) {
	s, _, client, ctx := startSite(t, "first", "second", "third")
	s.faults = map[string]string{"first": "closed", "second": "dark"}
	conn, ip, err := client.openSocket(ctx, client.cluster.nodes[0], false)
	must(t, err)
	if conn.Close(); ip != "third" {
		t.Error(ip)
	}
}

func TestAddressThatWorksComesFirstExceptInARace(t *testing.T) {
	var book addressBook
	var got []string
	ips := []string{"a", "b", "c"}
	choose := func(races ...bool) {
		for _, isRacing := range races {
			book.keep(ips)
			ip, _ := book.choose(ips, isRacing)
			got = append(got, ip)
		}
	}
	choose(false)
	book.note(&ips[0], true)
	choose(false, true, true, false)
	book.note(&ips[0], false)
	choose(false, false)
	if want := []string{"a", "a", "b", "c", "a", "b", "c"}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestFirstContactPassesFrozenAddresses(t *testing.T) {
	s, _, client, ctx := startSite(t, "first", "second", "third")
	s.freeze("first")
	s.freeze("second")
	must(t, take(ctx, t, client, "a").Release())
}

func TestUnknownNameIsInTheError(t *testing.T) {
	s, _, client, ctx := startSite(t)
	s.resolve = func() ([]string, error) { return nil, &net.DNSError{Err: "no such host", Name: "locks"} }
	err := client.awaitSurvey(ctx)
	expect(t, err, ErrUnavailable, "")
	expectText(t, err.Error(), "lookup locks: no such host")
}

func TestCrowdWithoutALeaderSharesItsNewConnections(t *testing.T) {
	s, f, client, ctx := startSite(t, "balancer")
	take(ctx, t, client, "a")
	f.onAcquire(func(_ *pb.AcquireRequest, stream acquireStream) error {
		return refuse(stream.Context(), codes.Unavailable, "no-leader", "")
	})
	before := len(s.dialed())
	go client.Acquire(ctx, "b")
	until(t, client, func() bool { return len(s.dialed()) > before })

	// In the worst order, each call fails before the next one begins.
	client.mu.Lock()
	defer client.mu.Unlock()
	n, used, began := client.cluster.nodes[0], map[*connection]bool{}, now()
	for i := 0; i < 600; i++ {
		conn, err := client.connect(n, programLane)
		must(t, err)
		used[conn] = true
		client.blame(n, conn, now(), &Error{status: rules.Failure{Reason: "no-leader"}})
		n.free(conn)
	}
	if most := 1 + int((now()-began)/(100*time.Millisecond)); len(used) > most {
		t.Errorf("%d connections, not at most %d", len(used), most)
	}
}

func TestFullProxyLeavesTheRenewalsTheirStream(t *testing.T) {
	f, client, ctx := start(t)
	f.streamLimit.Store(1)
	grant := take(ctx, t, client, "a")
	var count atomic.Int32
	f.onBeat(func(r *pb.KeepAliveResponse) bool {
		if count.Add(1) == 1 {
			r.Leases[0].State = pb.SessionState_SESSION_STATE_JEOPARDY
		}
		return true
	})
	until(t, client, func() bool { return f.streams.Load() == 1 })
	awaitRenewal(t, client, grant)
	awaitRenewal(t, client, grant)
}
