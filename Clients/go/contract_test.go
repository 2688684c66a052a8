package latchd

// These tests follow "What a client owes its program" in Docs/ClientAPI.md.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "example.com/latchd/latchdv1"
)

// nextLine returns the place of the line after its call.
func nextLine() string {
	_, file, line, _ := runtime.Caller(1)
	return fmt.Sprintf("%s:%d)", file, line+1)
}

func TestEveryLossIsLoggedBeforeCloseReturns(t *testing.T) {
	f, client, ctx := start(t)
	client.closeTime = long
	lines := logOf(client)
	place := nextLine()
	evicted, err := client.TryAcquire(ctx, "a", Namespace("jobs"))
	must(t, err)
	released := take(ctx, t, client, "b")
	kept := take(ctx, t, client, "c")
	must(t, released.Release())
	f.losses <- loss(1, 1, pb.Cause_CAUSE_EVICTED)
	expectLoss(t, evicted, LostEvicted)
	expectText(t, next(t, lines), `"a" in "jobs"`, place, "token 1", "evicted")
	client.SetLogger(log.New(writer(func(line string) {
		if client.ctx.Err() != nil {
			t.Error("Close has not waited for the log")
		}
		expectText(t, line, `"c"`, "the client is closed")
	}), "", 0))
	must(t, client.Close())
	client.log.flush(nil)
	expectLoss(t, kept, LostReleased)
}

func TestLogThatBlocksOrPanicsCostsOnlyLines(t *testing.T) {
	f, client, ctx := start(t)
	lines, resume := make(chan string), make(chan struct{})
	client.SetLogger(log.New(writer(func(line string) {
		lines <- line
		<-resume
		panic("a broken log")
	}), "", 0))
	for id := uint64(1); id <= 2; id++ {
		grant := take(ctx, t, client, "a")
		f.losses <- loss(id, id, pb.Cause_CAUSE_HANDED_OVER)
		expectLoss(t, grant, LostHandedOver)
		next(t, f.released)
		if id == 1 {
			expectText(t, next(t, lines), "token 1")
			for i := 0; i < roomForWaits+7; i++ {
				client.log.add(roomForWaits, "a wait")
			}
		}
	}
	f.awaitBeat(t, client)
	close(resume)
	expectText(t, next(t, lines), "7 lines were dropped")
	for i := 0; i < roomForWaits; i++ {
		next(t, lines)
	}
	expectText(t, next(t, lines), "token 2")
}

func TestNothingIsReleasedUnderRunningWork(t *testing.T) {
	for _, how := range []string{"cancel", "close"} {
		how := how
		t.Run(how, func(t *testing.T) {
			f, client, ctx := start(t)
			election, cancel := context.WithCancel(ctx)
			defer cancel()
			err := client.Elect(election, "a", func(work context.Context, _ *Grant) error {
				done := work.Done()
				if how == "cancel" {
					cancel()
					f.awaitBeat(t, client)
				} else {
					client.Close()
				}
				if next(t, done); len(f.released)+len(f.revoked) > 0 {
					t.Error("the latch was freed")
				}
				return nil
			})
			if how == "close" {
				expect(t, err, ErrClosed, "")
			} else if err != context.Canceled || len(f.released) != 1 {
				t.Errorf("%v after %d releases", err, len(f.released))
			}
		})
	}
}

func TestReleaseLeavesTheEndOfADeniedTermToTheCluster(t *testing.T) {
	f, client, ctx := start(t)
	grant := take(ctx, t, client, "a", TTL(3*time.Second))
	f.onAcquire(func(_ *pb.AcquireRequest, stream acquireStream) error {
		return refuse(stream.Context(), codes.PermissionDenied, "denied", "")
	})
	f.losses <- loss(1, 1, pb.Cause_CAUSE_EXPIRED)
	expectLoss(t, grant, LostDenied)
	deadline := deadlineOf(grant)
	must(t, grant.Release())
	// A lease that has run out on a busy machine needs no Release.
	until(t, client, func() bool { return len(f.released) > 0 || grant.handle.lease.core.IsOver })
	if len(f.released) > 0 && now() < deadline {
		t.Error("the Release came before the term had passed on")
	}
}

func TestReleaseIsRepeatedUntilANodeConfirmsIt(t *testing.T) {
	f, client, ctx := start(t)
	client.longWait = 0
	lines := logOf(client)
	grant := take(ctx, t, client, "a")
	f.set(func() {
		f.release = func(ctx context.Context) error { return refuse(ctx, codes.NotFound, "", "a proxy") }
	})
	expect(t, grant.Release(), ErrRefused, "")
	expectText(t, next(t, lines), `the release of the latch "a"`, "a proxy")
	f.set(func() { f.release = nil })
	until(t, client, func() bool { return !grant.handle.member.IsKnown() })
}

func TestContextThatEndsAtTheGrantLeavesNothingHeld(t *testing.T) {
	f, client, ctx := start(t)
	for round := 0; round < 20; round++ {
		waiting, cancel := context.WithCancel(ctx)
		isEarly := round%2 == 0
		f.onAcquire(func(r *pb.AcquireRequest, stream acquireStream) error {
			if isEarly {
				cancel()
			}
			_ = stream.Send(holding(r.RequestId))
			// The client has the grant, and waits for the end of the stream.
			time.Sleep(time.Millisecond)
			cancel()
			return nil
		})
		if grant, err := client.Acquire(waiting, "a"); err == nil {
			must(t, grant.Err())
			must(t, grant.Release())
		} else if err != context.Canceled {
			t.Fatal(err)
		}
		if id := next(t, f.released).RequestId; id != uint64(round+1) {
			t.Fatalf("round %d released %d", round, id)
		}
		cancel()
	}
}

func TestGrantThatNothingRefersToGetsAWarningAndStaysHeld(t *testing.T) {
	f, client, ctx := start(t)
	lines := logOf(client)
	var place string
	var inUse context.Context
	func() {
		defer func() { _ = recover() }()
		kept, _ := client.Acquire(ctx, "kept")
		inUse = kept.Context()
		released, _ := client.Acquire(ctx, "released")
		_ = released.Release()
		place = nextLine()
		dropped, _ := client.Acquire(ctx, "dropped")
		panic(dropped.Context().Err())
	}()
	collect := func() string {
		for ; len(lines) == 0; must(t, client.sleep(ctx, 10*time.Millisecond)) {
			runtime.GC()
		}
		return <-lines
	}
	expectText(t, collect(), `nothing refers to the grant of the latch "dropped"`, place)
	// The second warning comes after every one that the first collection has caused.
	_, _ = client.Acquire(ctx, "later")
	expectText(t, collect(), `"later"`)
	f.awaitBeat(t, client)
	if must(t, inUse.Err()); len(lines) > 0 || len(f.released) != 1 {
		t.Errorf("%d more warnings, and %d releases", len(lines), len(f.released))
	}
}

func TestWaitersAndObserversLeaveStreamsForRenewalsAndReleases(t *testing.T) {
	f, client, ctx := start(t)
	grant := take(ctx, t, client, "a")
	next(t, f.acquired)
	f.onAcquire(stayQueued)
	crowd, leave := context.WithCancel(ctx)
	defer leave()
	seen := make(chan Latch, 1000)
	const count = gateWidth + 50
	for i := 0; i < count; i++ {
		go client.Acquire(crowd, "a")
		go client.Observe(crowd, "a", func(latch Latch) error {
			seen <- latch
			<-crowd.Done()
			return nil
		})
		next(t, f.acquired)
		next(t, seen)
	}
	must(t, grant.Release())
	client.mu.Lock()
	for a := range grant.handle.lease.attempts {
		if a.conn.lane == ownLane && a.conn.streams > riderLimit+2 {
			t.Errorf("%d streams share the connection of the renewals", a.conn.streams)
		}
	}
	client.mu.Unlock()
	f.awaitBeat(t, client)

	leave()
	for left := map[uint64]bool{}; len(left) <= count; {
		left[next(t, f.released).RequestId] = true
	}
	until(t, client, func() bool {
		client.startSurvey()
		return len(client.cluster.nodes[0].connections) <= 3
	})
}

func TestManyLeasesLeaveStreamsForRenewalsAndReleases(t *testing.T) {
	_, client, ctx := start(t)
	var grants []*Grant
	for i := time.Duration(0); i < 60; i++ {
		grant := take(ctx, t, client, "a", TTL(time.Hour+i*time.Second))
		grants = append(grants, grant)
	}
	for _, grant := range grants {
		must(t, grant.Release())
	}
}

func TestBurstWaitsInTheClientAndNoRenewalBehindIt(t *testing.T) {
	f, client, ctx := start(t)
	const count = 8 * gateWidth
	// The node answers none of a burst until a renewal has passed it.
	acquires, releases := make(chan struct{}), make(chan struct{})
	hold := func(ctx context.Context, resume chan struct{}) error {
		select {
		case <-resume:
		case <-ctx.Done():
		}
		return ctx.Err()
	}
	f.onAcquire(func(r *pb.AcquireRequest, stream acquireStream) error {
		_ = hold(stream.Context(), acquires)
		return stream.Send(holding(r.RequestId))
	})
	f.set(func() { f.release = func(ctx context.Context) error { return hold(ctx, releases) } })
	results := make(chan error, count)
	for i := 0; i < count; i++ {
		go func() {
			grant, err := client.Acquire(ctx, "a")
			if err == nil {
				_ = grant.Release()
			}
			results <- err
		}()
	}
	pass := func(lane lane, through gate, resume chan struct{}) {
		defer close(resume)
		until(t, client, func() bool { return len(through) == gateWidth })
		f.awaitBeat(t, client)
		client.mu.Lock()
		defer client.mu.Unlock()
		streams := 0
		for conn := range client.cluster.nodes[0].connections {
			if conn.lane == lane {
				streams += conn.streams
			}
		}
		if streams > 2*gateWidth {
			t.Errorf("%d calls are open", streams)
		}
	}
	pass(programLane, client.asking, acquires)
	pass(ownLane, client.releasing, releases)
	for i := 0; i < count; i++ {
		must(t, next(t, results))
	}
}

func TestRenewalsAndLossesPassTheCrowdAtTheMutex(t *testing.T) {
	f, client, ctx := start(t)
	take(ctx, t, client, "renewed")
	grant := take(ctx, t, client, "a", TTL(2*time.Second))
	client.mu.door.Lock()
	defer client.mu.door.Unlock()
	f.awaitBeat(t, client)
	f.onBeat(func(*pb.KeepAliveResponse) bool { return false })
	expectLoss(t, grant, LostDeadline)
}

func TestReleasePassesTheCrowdAndAValidGrantNeedsNoMutex(t *testing.T) {
	_, client, ctx := start(t)
	grant := take(ctx, t, client, "a")
	must(t, grant.Err())
	client.mu.Lock()
	must(t, grant.Err())
	client.mu.Unlock()
	client.mu.door.Lock()
	defer client.mu.door.Unlock()
	must(t, grant.Release())
	expectLoss(t, grant, LostReleased)
}

func TestCallbackThatPanicsOrBlocksLeavesNoPlace(t *testing.T) {
	f, client, ctx := start(t)
	f.onAcquire(func(_ *pb.AcquireRequest, stream acquireStream) error {
		return stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_QUEUED})
	})
	expectPanic := func(call func()) {
		defer func() {
			if recover() != "mine" {
				t.Error("the panic has not reached the caller")
			}
		}()
		call()
	}
	expectPanic(func() { _, _ = client.Acquire(ctx, "a", OnRetry(func(error) { panic("mine") })) })
	next(t, f.released)

	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := client.Acquire(waiting, "a", OnRetry(func(error) {
		cancel()
		next(t, f.released)
	}))
	if err != context.Canceled {
		t.Error(err)
	}

	expectPanic(func() { _ = client.Observe(ctx, "a", func(Latch) error { panic("mine") }) })
	until(t, client, func() bool { return client.cluster.nodes[0].roomy[programLane][0].streams == 0 })
}

// A slowContext blocks everybody who asks for a value, as the cancellation of a child does.
type slowContext struct {
	context.Context
	isSlow *atomic.Bool
}

func (c slowContext) Value(key any) any {
	if c.isSlow.Load() {
		<-c.Done()
	}
	return c.Context.Value(key)
}

func TestContextThatBlocksDelaysNoLoss(t *testing.T) {
	f, client, ctx := start(t)
	other := take(ctx, t, client, "a")
	parent, cancel := context.WithCancel(context.Background())
	defer cancel()
	slow := slowContext{parent, new(atomic.Bool)}
	_ = client.Elect(slow, "b", func(work context.Context, _ *Grant) error {
		defer cancel()
		done := work.Done()
		slow.isSlow.Store(true)
		f.losses <- loss(1, 2, pb.Cause_CAUSE_EVICTED)
		next(t, done)
		f.losses <- loss(2, 1, pb.Cause_CAUSE_EVICTED)
		expectLoss(t, other, LostEvicted)
		return nil
	})
}

func TestLongWaitIsLoggedWithItsCause(t *testing.T) {
	f, client, ctx := start(t)
	lines := logOf(client)
	place := nextLine()
	own, err := client.Acquire(ctx, "own")
	must(t, err)
	defer own.Release()
	f.onAcquire(stayQueued)
	// expectLine lets the time pass once the wait has its place.
	expectLine := func(ctx context.Context, name string, hasLimit bool, parts ...string) {
		r, _ := client.newRequest(name, nil)
		w := client.startWait(ctx, r, hasLimit)
		go client.acquire(ctx, w)
		until(t, client, func() bool { return w.holder != "" })
		if w.timer.Reset(0); len(parts) > 0 {
			expectText(t, next(t, lines), append(parts, "has waited 10s")...)
		}
	}
	expectLine(ctx, "deadline", false)
	expectLine(context.Background(), "limit", true)
	expectLine(context.Background(), "other", false, `"other"`, `held by "ada"`)
	expectLine(context.Background(), "other", false)
	expectLine(ctx, "own", true, `"own"`, "this client holds it itself", place)
}

func TestCallsWithoutALimitLogAnOutage(t *testing.T) {
	f, client, _ := start(t)
	client.longWait, client.timeout = 0, 10*time.Second
	lines := logOf(client)
	ctx := context.Background()
	go client.Observe(ctx, "observed", func(Latch) error {
		f.stop()
		return nil
	})
	expectText(t, next(t, lines), `the observer of the latch "observed"`, f.address)
	go client.Elect(ctx, "elected", nil, Wait(time.Second))
	for !strings.Contains(next(t, lines), `"elected"`) {
	}
	go client.Acquire(ctx, "acquired")
	for !strings.Contains(next(t, lines), `"acquired"`) {
	}
}

func TestTimesWithoutAUnitAreNamed(t *testing.T) {
	f, client, ctx := start(t)
	lines := logOf(client)
	grant := take(ctx, t, client, "a", MinInterval(3600))
	defer grant.Release()
	expectText(t, next(t, lines), "3.6µs", "3600*time.Second")
	_, err := open(t, Config{Endpoints: f.address, Timeout: 10}).Get(ctx, "a")
	expectText(t, err.Error(), "within 10ns")
}

func TestTermThatNobodySawIsNoSkip(t *testing.T) {
	f, client, ctx := start(t)
	// play answers with one step after the other, and then with SKIPPED.
	play := func(ageMs uint64, steps ...string) {
		var count atomic.Int32
		f.onAcquire(func(_ *pb.AcquireRequest, stream acquireStream) error {
			step := int(count.Add(1)) - 1
			switch {
			case step > len(steps):
				return stream.Send(holding(9))
			case step == len(steps):
				return stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_SKIPPED, SinceLastTermMs: ageMs})
			case steps[step] == "out":
				return stream.Send(&pb.AcquireResponse{State: pb.AcquireState_ACQUIRE_STATE_OUT})
			}
			return refuse(stream.Context(), codes.Unavailable, steps[step], "")
		})
	}
	for _, steps := range [][]string{{"outcome-unknown"}, {"", "out"}, {"", "unknown-session"}} {
		play(1, steps...)
		_, err := client.Acquire(ctx, "a", MinInterval(time.Hour))
		expect(t, err, ErrUnavailable, "outcome-unknown")
		play(600_000, steps...)
		_, err = client.Acquire(ctx, "a", MinInterval(time.Hour))
		expect(t, err, ErrSkipped, "")
	}
	for _, steps := range [][]string{{}, {"no-leader"}} {
		play(0, steps...)
		_, err := client.Acquire(ctx, "a", MinInterval(time.Hour))
		expect(t, err, ErrSkipped, "")
	}
	play(1, "", "out")
	ran := errors.New("ran")
	if err := client.Elect(ctx, "a", func(context.Context, *Grant) error { return ran }, MinInterval(time.Second)); err != ran {
		t.Error(err)
	}
	// The node may grant the latch while the client gives up.
	f.onAcquire(stayQueued)
	_, err := client.Acquire(ctx, "a", MinInterval(time.Hour), Wait(time.Millisecond))
	expect(t, err, ErrUnavailable, "outcome-unknown")
}
