package latchd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"example.com/latchd/internal/wire"
	pb "example.com/latchd/latchdv1"
)

// TestMain keeps the tests away from the cluster of the user's variables. The examples need a new
// cluster, which Tests/System/clients/go starts.
func TestMain(m *testing.M) {
	flag.Parse()
	// For the fake node.
	encoding.RegisterCodec(wire.Codec{})
	os.Unsetenv("LATCHCTL_TLS")
	os.Setenv("LATCHCTL_ENDPOINTS", either(os.Getenv("LATCHD_TEST_ENDPOINTS"), "none"))
	if os.Getenv("LATCHD_TEST_ENDPOINTS") == "" {
		fmt.Println("The examples do not run, because LATCHD_TEST_ENDPOINTS is not set.")
		if !strings.HasPrefix(flag.Lookup("test.run").Value.String(), "Test") {
			_ = flag.Set("test.run", "^Test")
		}
	}
	os.Exit(m.Run())
}

// No test depends on this time.
const long = 60 * time.Second

// A fake is a node whose answers a test can replace, to give them an order that is rare in a real
// cluster. By default it grants everything. It takes 100 streams on a connection, as proxies do.
type fake struct {
	pb.UnimplementedLatchServiceServer
	pb.UnimplementedClusterServer
	address string
	stop    func()

	mu       sync.Mutex
	name     string
	life     uint64
	ttlMs    uint64
	ids      uint64
	askedAt  time.Time
	isLevel1 bool
	isBehind bool
	role     pb.Role
	members  []*pb.MemberStatus
	acquire  func(*pb.AcquireRequest, pb.LatchService_AcquireServer) error
	// inMode answers AcquireInMode. Without it the fake is an old node.
	inMode  func(*pb.AcquireRequest, pb.LatchService_AcquireServer) error
	release func(context.Context) error
	// beat may change the answer, or return false to leave it out.
	beat func(*pb.KeepAliveResponse) bool
	// streams counts the KeepAlive calls. Those beyond streamLimit are refused, unless it is zero.
	streams, streamLimit atomic.Int32

	losses   chan *pb.LeaseState
	acquired chan *pb.AcquireRequest
	released chan *pb.ReleaseRequest
	revoked  chan uint64
}

func newFake(t *testing.T) *fake {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	f := &fake{
		address: listener.Addr().String(), name: "test", life: 1, losses: make(chan *pb.LeaseState, 10),
		acquired: make(chan *pb.AcquireRequest, 100_000), released: make(chan *pb.ReleaseRequest, 100_000),
		revoked: make(chan uint64, 1000),
	}
	server := grpc.NewServer(grpc.MaxConcurrentStreams(100))
	pb.RegisterLatchServiceServer(server, f)
	pb.RegisterClusterServer(server, f)
	go server.Serve(listener)
	f.stop = server.Stop
	t.Cleanup(f.stop)
	return f
}

// start runs the test beside the others, with a fake and its client.
func start(t *testing.T) (*fake, *Client, context.Context) {
	t.Parallel()
	f := newFake(t)
	ctx, cancel := context.WithTimeout(context.Background(), long)
	t.Cleanup(cancel)
	return f, open(t, Config{Endpoints: f.address}), ctx
}

// open returns a client whose time limits only a hang reaches, and whose default TTL cannot run out.
func open(t *testing.T, config Config) *Client {
	if config.Timeout == 0 {
		config.Timeout = long
	}
	client, err := New(config)
	must(t, err)
	client.ttl, client.patience = time.Hour, long
	client.SetLogger(log.New(io.Discard, "", 0))
	t.Cleanup(func() { client.Close() })
	return client
}

func (f *fake) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fake) onAcquire(answer func(*pb.AcquireRequest, pb.LatchService_AcquireServer) error) {
	f.set(func() { f.acquire = answer })
}

func (f *fake) onBeat(change func(*pb.KeepAliveResponse) bool) { f.set(func() { f.beat = change }) }

func refuse(ctx context.Context, code codes.Code, reason, message string) error {
	_ = grpc.SetTrailer(ctx, metadata.Pairs("latchd-reason", reason, "latchd-message", url.PathEscape(message)))
	return status.Error(code, "")
}

func take(ctx context.Context, t *testing.T, client *Client, name string, options ...Option) *Grant {
	t.Helper()
	grant, err := client.Acquire(ctx, name, options...)
	must(t, err)
	return grant
}

func holding(token uint64) *pb.AcquireResponse {
	return &pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_HOLDING, FencingToken: token, Index: token}
}

// stayQueued answers with a place behind "ada".
func stayQueued(_ *pb.AcquireRequest, stream acquireStream) error {
	_ = stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_QUEUED, Holder: "ada"})
	<-stream.Context().Done()
	return nil
}

func loss(count, requestID uint64, cause pb.Cause) *pb.LeaseState {
	return &pb.LeaseState{LossCount: count, Losses: []*pb.Loss{{RequestId: requestID, FencingToken: requestID, Cause: cause}}}
}

func (f *fake) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &pb.StatusResponse{
		Cluster: f.name, Node: &pb.NodeStatus{Id: 1, Ready: !f.isBehind, Role: f.role}, Members: f.members,
		Identity: &pb.Identity{Life: f.life, Disks: map[uint64]uint64{1: f.life}},
	}, nil
}

func (f *fake) GrantLease(ctx context.Context, r *pb.GrantLeaseRequest) (*pb.GrantLeaseResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isLevel1 {
		return nil, status.Error(codes.Unimplemented, "")
	}
	f.ids++
	f.ttlMs, f.askedAt = r.TtlMs, time.Now()
	return &pb.GrantLeaseResponse{LeaseId: f.ids, ValidForMs: r.TtlMs}, nil
}

func (f *fake) RevokeLease(_ context.Context, r *pb.RevokeLeaseRequest) (*pb.RevokeLeaseResponse, error) {
	f.revoked <- r.LeaseId
	return &pb.RevokeLeaseResponse{}, nil
}

func (f *fake) WatchLease(_ *pb.WatchLeaseRequest, stream pb.LatchService_WatchLeaseServer) error {
	for {
		select {
		case news := <-f.losses:
			_ = stream.Send(news)
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (f *fake) Acquire(r *pb.AcquireRequest, stream pb.LatchService_AcquireServer) error {
	f.mu.Lock()
	answer := f.acquire
	f.mu.Unlock()
	f.acquired <- r
	if answer != nil {
		return answer(r, stream)
	}
	return stream.Send(holding(r.RequestId))
}

func (f *fake) AcquireInMode(r *pb.AcquireRequest, stream pb.LatchService_AcquireInModeServer) error {
	f.mu.Lock()
	answer := f.inMode
	f.mu.Unlock()
	if answer == nil {
		return status.Error(codes.Unimplemented, "")
	}
	f.acquired <- r
	return answer(r, stream)
}

func (f *fake) Release(ctx context.Context, r *pb.ReleaseRequest) (_ *pb.ReleaseResponse, err error) {
	f.mu.Lock()
	answer := f.release
	f.mu.Unlock()
	if f.released <- r; answer != nil {
		err = answer(ctx)
	}
	return &pb.ReleaseResponse{}, err
}

// Observe reports a latch without holders, and then only signs of life.
func (f *fake) Observe(_ *pb.ObserveRequest, stream pb.LatchService_ObserveServer) error {
	for response := (&pb.ObserveResponse{}); stream.Send(response) == nil; time.Sleep(time.Second) {
		response = &pb.ObserveResponse{Heartbeat: true}
	}
	return nil
}

func (f *fake) CloseSession(_ context.Context, r *pb.CloseSessionRequest) (*pb.CloseSessionResponse, error) {
	f.revoked <- r.Session.Id
	return &pb.CloseSessionResponse{}, nil
}

func (f *fake) OpenSession(_ context.Context, r *pb.OpenSessionRequest) (*pb.OpenSessionResponse, error) {
	f.set(func() { f.ttlMs = r.TtlMs })
	return &pb.OpenSessionResponse{Session: &pb.Session{Id: 1}, Life: &pb.SessionLife{ValidForMs: r.TtlMs}}, nil
}

// Join reports a grant, and is silent afterwards.
func (f *fake) Join(_ *pb.JoinRequest, stream pb.LatchService_JoinServer) error {
	_ = stream.Send(&pb.JoinResponse{State: pb.JoinState_JOIN_STATE_HOLDING, FencingToken: 5, Index: 5})
	<-stream.Context().Done()
	return nil
}

func (f *fake) KeepAlive(stream pb.LatchService_KeepAliveServer) error {
	if limit := f.streamLimit.Load(); f.streams.Add(1) > limit && limit > 0 {
		return status.Error(codes.Unavailable, "")
	}
	for {
		r, err := stream.Recv()
		if err != nil {
			return nil
		}
		f.mu.Lock()
		ttlMs, change := f.ttlMs, f.beat
		f.mu.Unlock()
		const alive = pb.SessionState_SESSION_STATE_ALIVE
		response := &pb.KeepAliveResponse{Sequence: r.Sequence}
		for _, lease := range r.Leases {
			response.Leases = append(response.Leases, &pb.LeaseState{LeaseId: lease.LeaseId, State: alive, ValidForMs: ttlMs})
		}
		for _, session := range r.Sessions {
			response.Sessions = append(response.Sessions, &pb.SessionLife{SessionId: session.Id, State: alive, ValidForMs: ttlMs})
		}
		if change == nil || change(response) {
			_ = stream.Send(response)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func next[Value any](t *testing.T, channel <-chan Value) (value Value) {
	t.Helper()
	select {
	case value = <-channel:
	case <-time.After(long):
		t.Fatal("nothing came in time")
	}
	return value
}

func expect(t *testing.T, err, kind error, reason string) {
	t.Helper()
	if !errors.Is(err, kind) || reasonOf(err) != reason {
		t.Fatalf("got %v (reason %q), want %v (reason %q)", err, reasonOf(err), kind, reason)
	}
}

func expectLoss(t *testing.T, grant *Grant, reason string) {
	t.Helper()
	next(t, grant.Context().Done())
	expect(t, grant.Err(), ErrLost, reason)
}

// until polls a condition on the state of the client.
func until(t *testing.T, client *Client, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(long); time.Now().Before(end); time.Sleep(time.Millisecond) {
		client.mu.Lock()
		isMet := condition()
		client.mu.Unlock()
		if isMet {
			return
		}
	}
	t.Error("the condition was not met in time")
}

// A writer is a log that calls a function for each line.
type writer func(line string)

func (w writer) Write(line []byte) (int, error) {
	w(string(line))
	return len(line), nil
}

func logOf(client *Client) <-chan string {
	lines := make(chan string, 1000)
	client.SetLogger(log.New(writer(func(line string) { lines <- line }), "", 0))
	return lines
}

func expectText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q lacks %q", text, part)
		}
	}
}

// hurry makes the renewals of all leases come often, whatever their TTL is.
func hurry(client *Client) {
	client.mu.lock(true)
	defer client.mu.Unlock()
	for l := range client.leases {
		l.core.Period = 100 * time.Millisecond
	}
}

// awaitBeat returns when a renewal has arrived.
func (f *fake) awaitBeat(t *testing.T, client *Client) {
	t.Helper()
	arrived := make(chan struct{})
	var once sync.Once
	f.onBeat(func(*pb.KeepAliveResponse) bool {
		once.Do(func() { close(arrived) })
		return true
	})
	hurry(client)
	next(t, arrived)
}
