package latchd

import (
	"context"
	"errors"
	"net"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

type acquireStream = pb.LatchService_AcquireServer

func TestRefusalIsFinalAndHasTheMessage(t *testing.T) {
	f, client, ctx := start(t)
	for _, refusal := range []struct {
		code   codes.Code
		reason string
		kind   error
	}{
		{codes.PermissionDenied, "denied", ErrDenied},
		{codes.Unauthenticated, "", ErrDenied},
		{codes.InvalidArgument, "invalid", ErrInvalid},
		{codes.FailedPrecondition, "slots-mismatch", ErrRefused},
		{codes.FailedPrecondition, "of-a-later-version", ErrRefused},
	} {
		refusal := refusal
		f.onAcquire(func(_ *pb.AcquireRequest, stream acquireStream) error {
			return refuse(stream.Context(), refusal.code, refusal.reason, "café 100%\n\x1b[2J")
		})
		err := client.Elect(ctx, "a", nil)
		expect(t, err, refusal.kind, refusal.reason)
		if !strings.HasSuffix(err.Error(), `café 100% \x1b[2J`) {
			t.Errorf("the message is %q", err)
		}
		if next(t, f.acquired); len(f.acquired) > 0 {
			t.Errorf("%v was repeated", refusal)
		}
	}
}

func TestBadArgumentsNeedNoNetwork(t *testing.T) {
	f, client, ctx := start(t)
	for want, options := range map[string][]Option{
		"participant is empty": {Participant("")}, "TTL": {TTL(time.Millisecond)}, "slots": {Slots(0)},
		"interval": {MinInterval(-1)}, "1025 bytes": {Value(strings.Repeat("x", 1025))}, "UTF-8": {Namespace("\xff")},
		"not 10ns (a bare number counts nanoseconds": {TTL(10)}, "not 9.5ms": {TTL(9500 * time.Microsecond)},
	} {
		_, err := client.Acquire(ctx, "a", options...)
		if expect(t, err, ErrInvalid, ""); !strings.Contains(err.Error(), want) {
			t.Errorf("%q does not name %q", err, want)
		}
	}
	expect(t, client.Elect(ctx, "", nil), ErrInvalid, "")
	if len(f.acquired) > 0 {
		t.Error("a node was asked")
	}
	for _, config := range []Config{
		{Endpoints: "host"}, {Endpoints: "host:0"}, {Endpoints: "::1:7401"}, {Endpoints: "http://host:1/path"},
		{Endpoints: " , "}, {Endpoints: "a/b:1"}, {Endpoints: f.address, Timeout: -1},
		{Endpoints: f.address, TLS: t.TempDir()},
	} {
		_, err := New(config)
		expect(t, err, ErrInvalid, "")
	}
}

func TestEndpointsAsPeopleTypeThem(t *testing.T) {
	got, err := parseEndpoints("\"HTTP://Node:7401/; [0::1]:07402,\r\nnode:7401\"")
	if must(t, err); !reflect.DeepEqual(got, []string{"node:7401", "[::1]:7402"}) {
		t.Error(got)
	}
}

func TestGrantEndsWithoutTheNetwork(t *testing.T) {
	f, client, ctx := start(t)
	grant := take(ctx, t, client, "a", TTL(4*time.Second))
	deadline, done := grant.Deadline(), grant.Context().Done()
	f.onBeat(func(*pb.KeepAliveResponse) bool { return false })
	next(t, grant.Jeopardy())
	next(t, done)
	expect(t, grant.Err(), ErrLost, LostDeadline)
	// The lease may come back, so the client frees the latch, but not while the work may run.
	if next(t, f.released); time.Now().Before(deadline) {
		t.Error("the latch was released before the deadline")
	}
}

func TestFirstDeadlineCountsFromTheRequestForTheLease(t *testing.T) {
	f, client, ctx := start(t)
	grant := take(ctx, t, client, "a")
	f.set(func() {
		if late := grant.Deadline().Sub(f.askedAt.Add(time.Hour - time.Hour/1000)); late > 0 {
			t.Errorf("the deadline counts from %v after the request arrived", late)
		}
	})
}

func TestDeadlineCountsFromSendingAlsoForALateAnswer(t *testing.T) {
	f, client, ctx := start(t)
	var count atomic.Int32
	arrived, second := make(chan instant, 1), make(chan struct{})
	// The first renewal is answered after the client has sent it again, and no other one is.
	f.onBeat(func(*pb.KeepAliveResponse) bool {
		number := count.Add(1)
		if number == 1 {
			arrived <- now()
			<-second
		} else if number == 2 {
			close(second)
		}
		return number == 1
	})
	grant := take(ctx, t, client, "a")
	before := deadlineOf(grant)
	hurry(client)
	until(t, client, func() bool { return grant.handle.member.Deadline() > before })
	if late := deadlineOf(grant) - next(t, arrived) - (time.Hour - time.Hour/1000); late > 0 {
		t.Errorf("the deadline counts from %v after the renewal arrived", late)
	}
}

// deadlineOf is exact, and stays after the end of the grant.
func deadlineOf(grant *Grant) (deadline instant) {
	grant.handle.look(func(m *rules.Member) { deadline = m.Deadline() })
	return deadline
}

func TestTimerIsNeverLaterThanTheRulesDemand(t *testing.T) {
	_, client, ctx := start(t)
	grant := take(ctx, t, client, "a")
	l := grant.handle.lease
	client.mu.Lock()
	defer client.mu.Unlock()
	// A timer that stands still in a sleep of the machine must look at the clock soon after it.
	if l.tick(now()); l.wakeAt > now()+100*time.Millisecond {
		t.Errorf("the timer sleeps for %v", l.wakeAt-now())
	}
	l.wakeAt = rules.Never
	if l.settle(); l.wakeAt != l.core.WakeAt() {
		t.Errorf("the timer is set for %v, not %v", l.wakeAt, l.core.WakeAt())
	}
}

// The clock goes on in a sleep of the machine, while timers and renewals stand still.
func TestContextReadsTheClockAfterASleep(t *testing.T) {
	_, client, ctx := start(t)
	grant := take(ctx, t, client, "a", TTL(2*time.Second))
	// A nested participant makes the cancellations of one client meet.
	inner, err := client.Acquire(grant.Context(), "b", TTL(2*time.Second))
	must(t, err)
	work := inner.bind(grant.Context())
	child, cancel := context.WithCancel(work)
	defer cancel()
	l := inner.handle.lease
	client.mu.Lock()
	l.stop()
	l.timer.Stop()
	l.timer = time.NewTimer(long)
	client.mu.Unlock()
	// An answer that was under way may still move the deadline. Grant.Deadline would end the grant itself.
	until(t, client, func() bool { return now() >= inner.handle.member.Deadline() })
	if work.Err() != context.Canceled {
		t.Error("the context outlived the deadline")
	}
	next(t, child.Done())
	expect(t, inner.Err(), ErrLost, LostDeadline)
}

func TestWallAidedClock(t *testing.T) {
	var clock wallAidedClock
	const s = time.Second
	for _, step := range [][3]time.Duration{
		{1 * s, 1*s + time.Millisecond, 1 * s}, {2 * s, 62*s + time.Millisecond, 62 * s}, {3 * s, -time.Hour, 63 * s},
	} {
		if got := clock.read(step[0], step[1]); got != step[2] {
			t.Errorf("%v: got %v", step, got)
		}
	}
}

func TestBeatEndsALostGrantAndKeepsTheOthers(t *testing.T) {
	f, client, ctx := start(t)
	lost := take(ctx, t, client, "a")
	kept := take(ctx, t, client, "b")
	before := deadlineOf(lost)
	f.onBeat(func(r *pb.KeepAliveResponse) bool {
		r.Leases[0].LossCount, r.Leases[0].Losses = 1, loss(1, 1, pb.Cause_CAUSE_EVICTED).Losses
		return true
	})
	hurry(client)
	expectLoss(t, lost, LostEvicted)
	must(t, kept.Err())
	if moved := deadlineOf(lost) - before; moved > 0 {
		t.Errorf("the renewal moved the deadline of the lost grant by %v", moved)
	}
}

func TestBeatOfASessionShowsTheLoss(t *testing.T) {
	f, client, ctx := start(t)
	f.set(func() { f.isLevel1 = true })
	_, err := client.Acquire(ctx, "a", Slots(2))
	expect(t, err, ErrRefused, "upgrade-needed")
	grant := take(ctx, t, client, "a")
	f.onBeat(func(r *pb.KeepAliveResponse) bool {
		r.Sessions[0].Index, r.Sessions[0].Cause = 6, pb.Cause_CAUSE_EVICTED
		return true
	})
	hurry(client)
	expectLoss(t, grant, LostEvicted)
	next(t, f.revoked)
}

func TestHandOverThatOvertakesItsGrant(t *testing.T) {
	f, client, ctx := start(t)
	var count atomic.Uint64
	f.onAcquire(func(r *pb.AcquireRequest, stream acquireStream) error {
		if count.Add(1) == 1 {
			f.losses <- loss(1, 1, pb.Cause_CAUSE_HANDED_OVER)
			until(t, client, func() (isKnown bool) {
				for l := range client.leases {
					isKnown = l.core.KnownLosses == 1
				}
				return isKnown
			})
		}
		return stream.Send(holding(count.Load()))
	})
	grant, err := client.Acquire(ctx, "a")
	if must(t, err); grant.Token == 1 || grant.handle.member.ID != 1 {
		t.Errorf("token %d began, or the place was given up", grant.Token)
	}
}

func TestMissingLossesPutOlderGrantsInDoubt(t *testing.T) {
	f, client, ctx := start(t)
	lost := take(ctx, t, client, "a")
	kept := take(ctx, t, client, "b")
	warning := kept.Jeopardy()
	f.onAcquire(func(r *pb.AcquireRequest, stream acquireStream) error {
		response := holding(2)
		if response.Index = 1001; r.RequestId == 1 {
			response = &pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_OUT}
		}
		return stream.Send(response)
	})
	f.losses <- &pb.LeaseState{LossCount: 300, Reset_: true, Index: 1000}
	next(t, warning)
	expectLoss(t, lost, LostOther)
	for isConfirmed := false; !isConfirmed; must(t, client.sleep(ctx, time.Millisecond)) {
		select {
		case <-kept.Jeopardy():
			must(t, kept.Err())
		default:
			isConfirmed = true
		}
	}
}

func TestRequestIDChangesOnlyWhenItIsUsedUp(t *testing.T) {
	f, client, ctx := start(t)
	var count atomic.Int32
	f.onAcquire(func(r *pb.AcquireRequest, stream acquireStream) error {
		switch count.Add(1) {
		case 1:
			return refuse(stream.Context(), codes.Unavailable, "outcome-unknown", "")
		case 2:
			return refuse(stream.Context(), codes.ResourceExhausted, "limit", "")
		case 3:
			return stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_OUT})
		case 4:
			return stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_QUEUED})
		}
		return stream.Send(holding(9))
	})
	_, err := client.Acquire(ctx, "a")
	expect(t, err, ErrUnavailable, "limit")
	_, err = client.Acquire(ctx, "a")
	must(t, err)
	for _, want := range []uint64{1, 1, 2, 3, 3} {
		if got := next(t, f.acquired).RequestId; got != want {
			t.Errorf("request id %d, want %d", got, want)
		}
	}
}

func TestWaiterLeavesTheQueue(t *testing.T) {
	f, client, ctx := start(t)
	f.onAcquire(stayQueued)
	// The node does not end the wait, so the client must.
	_, err := client.Acquire(ctx, "a", Wait(50*time.Millisecond))
	if expect(t, err, ErrBusy, ""); next(t, f.released).RequestId != next(t, f.acquired).RequestId {
		t.Error("another place was released")
	}
	impatient, cancel := context.WithCancel(ctx)
	go func() {
		<-f.acquired
		cancel()
	}()
	if _, err = client.Acquire(impatient, "a"); err != context.Canceled || next(t, f.released).RequestId != 2 {
		t.Error(err)
	}
}

func TestElectionStaysOutAfterAnEviction(t *testing.T) {
	f, client, ctx := start(t)
	var evicted time.Time
	var reported error
	done := errors.New("done")
	err := client.Elect(ctx, "a", func(ctx context.Context, grant *Grant) error {
		if !evicted.IsZero() {
			return done
		}
		evicted = time.Now()
		f.losses <- loss(1, 1, pb.Cause_CAUSE_EVICTED)
		<-ctx.Done()
		return ctx.Err()
	}, OnRetry(func(err error) { reported = err }))
	if err != done || time.Since(evicted) < 2500*time.Millisecond {
		t.Errorf("%v after %v", err, time.Since(evicted))
	}
	expect(t, reported, ErrLost, LostEvicted)
}

func TestElectionWaitsForTheEndOfItsInterval(t *testing.T) {
	f, client, ctx := start(t)
	f.onAcquire(func(r *pb.AcquireRequest, stream pb.LatchService_AcquireServer) error {
		if r.RequestId > 1 {
			return stream.Send(holding(7))
		}
		return stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_SKIPPED, SinceLastTermMs: 59_000})
	})
	began := time.Now()
	must(t, client.Elect(ctx, "a", func(context.Context, *Grant) error { return nil }, MinInterval(time.Minute)))
	if waited := time.Since(began); waited < time.Second {
		t.Errorf("it asked again after %v", waited)
	}
}

func TestDeadlineOfAnEndedGrantIsPast(t *testing.T) {
	f, client, ctx := start(t)
	evicted := take(ctx, t, client, "a")
	released := take(ctx, t, client, "b")
	f.losses <- loss(1, 1, pb.Cause_CAUSE_EVICTED)
	next(t, evicted.Context().Done())
	must(t, released.Release())
	for _, grant := range []*Grant{evicted, released} {
		if left := time.Until(grant.Deadline()); left > 0 {
			t.Errorf("%v are left after %v", left, grant.Err())
		}
	}
}

func TestCloseFreesOnlyWhatNoWorkCanUse(t *testing.T) {
	f, client, ctx := start(t)
	client.closeTime = long
	held := take(ctx, t, client, "a")
	done := take(ctx, t, client, "b", TTL(2*time.Hour))
	must(t, done.Release())
	must(t, done.Release())
	must(t, client.Close())
	expectLoss(t, held, LostReleased)
	must(t, held.Release())
	if next(t, f.revoked) != 2 || len(f.revoked) != 0 || len(f.released) != 1 {
		t.Error("the latch of a running work was freed")
	}
	_, err := client.Acquire(ctx, "a")
	expect(t, err, ErrClosed, "")
	_, err = client.Get(ctx, "a")
	expect(t, err, ErrClosed, "")
}

func TestOutageIsNoBusyLatch(t *testing.T) {
	t.Parallel()
	// The listener keeps the port, and never answers.
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	config := Config{Endpoints: listener.Addr().String(), Timeout: 200 * time.Millisecond}
	_, err = open(t, config).TryAcquire(context.Background(), "a")
	if expect(t, err, ErrUnavailable, ""); !strings.Contains(err.Error(), config.Endpoints) {
		t.Errorf("%q does not name the node", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_, err = open(t, Config{Endpoints: config.Endpoints}).Acquire(ctx, "a")
	if expect(t, err, ErrUnavailable, ""); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}

func TestOutageDuringAWaitIsNoBusyLatch(t *testing.T) {
	f, client, ctx := start(t)
	// A request of an earlier call may arrive late, so each call has its own participant.
	var asked, repeated sync.Map
	f.onAcquire(func(request *pb.AcquireRequest, stream acquireStream) error {
		if _, isRepeated := asked.LoadOrStore(request.Participant, nil); isRepeated {
			repeated.Store(request.Participant, nil)
		} else {
			_ = stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_QUEUED})
		}
		return refuse(stream.Context(), codes.Unavailable, "no-leader", "")
	})
	// Only a repetition shows that the client has read the refusal before the end of its wait.
	var err error
	for name, isRepeated := "p", false; !isRepeated && ctx.Err() == nil; name += "p" {
		_, err = client.Acquire(ctx, "a", Participant(name), Wait(time.Second))
		_, isRepeated = repeated.Load(name)
	}
	expect(t, err, ErrUnavailable, "")
}

func TestLostLeasesAreNoBusyLatch(t *testing.T) {
	f, client, ctx := start(t)
	f.onAcquire(func(_ *pb.AcquireRequest, stream acquireStream) error {
		return refuse(stream.Context(), codes.FailedPrecondition, "unknown-session", "")
	})
	_, err := client.TryAcquire(ctx, "a")
	expect(t, err, ErrUnavailable, LostEnded)
}

func TestOneClusterOnly(t *testing.T) {
	f, _, ctx := start(t)
	named, namesake := newFake(t), newFake(t)
	named.set(func() { named.name = "other" })
	namesake.set(func() { namesake.life = 2 })
	for _, config := range []Config{
		{Endpoints: f.address + "," + named.address},
		{Endpoints: f.address + "," + namesake.address},
		{Endpoints: f.address, Cluster: "production"},
	} {
		expect(t, open(t, config).Elect(ctx, "a", nil), ErrMixedClusters, "")
	}
	if len(f.acquired)+len(named.acquired)+len(namesake.acquired) > 0 {
		t.Error("a node was asked for the latch")
	}
}

func TestLeaseIDMeansNothingInAnotherLog(t *testing.T) {
	f, client, ctx := start(t)
	old := take(ctx, t, client, "a")
	f.set(func() { f.life = 2 })
	f.onAcquire(func(r *pb.AcquireRequest, stream acquireStream) error {
		if r.LeaseId == 1 {
			return refuse(stream.Context(), codes.FailedPrecondition, "other-cluster", "")
		}
		return stream.Send(holding(7))
	})
	take(ctx, t, client, "b")
	expectLoss(t, old, LostEnded)
	if must(t, old.Release()); len(f.released) > 0 {
		t.Error("the new log got a Release with an id of the old one")
	}
}

func TestTwinsDifferAndRestartsDoNot(t *testing.T) {
	node := func(number uint32, ageMs uint64, at instant) *identity {
		return newIdentity(&pb.StatusResponse{Identity: &pb.Identity{
			Processes: []*pb.ServerProcess{{Server: 1, Number: number, AgeMs: ageMs}},
		}}, at, at)
	}
	first := node(1, 5000, time.Minute)
	if !first.hasTwin(node(2, 5000, time.Minute)) || first.hasTwin(node(2, 500, time.Minute+time.Second)) {
		t.Error("a twin must differ from a restart")
	}
}

func TestClientBeginsAtLeader(t *testing.T) {
	follower, _, ctx := start(t)
	leader := newFake(t)
	members := []*pb.MemberStatus{{Id: 1, ClientAddress: follower.address}, {Id: 2, ClientAddress: leader.address}}
	leader.set(func() { leader.role, leader.members = pb.Role_ROLE_LEADER, members })
	// Only a ready node vouches for silent members, so the survey waits for the leader.
	follower.set(func() { follower.members, follower.isBehind = members, true })
	for i := 0; i < 8; i++ {
		take(ctx, t, open(t, Config{Endpoints: follower.address + "," + leader.address}), "a")
	}
	if len(leader.acquired) != 8 {
		t.Fatalf("the leader got %d of 8 calls", len(leader.acquired))
	}
}
