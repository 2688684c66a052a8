package latchd

import (
	"context"
	"errors"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	pb "example.com/latchd/latchdv1"
)

// realLatch returns a latch of the real nodes that has an expectation.
func realLatch(t *testing.T) (context.Context, *Client, pb.ClusterClient, *pb.LatchName) {
	endpoints := os.Getenv("LATCHD_TEST_ENDPOINTS")
	if endpoints == "" {
		t.Skip("LATCHD_TEST_ENDPOINTS is not set")
	}
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), long)
	t.Cleanup(cancel)
	connection, err := grpc.Dial(strings.Split(endpoints, ",")[0], grpc.WithInsecure())
	must(t, err)
	t.Cleanup(func() { connection.Close() })
	operator, latch := pb.NewClusterClient(connection), &pb.LatchName{Namespace: "default", Name: t.Name()}
	_, err = operator.Expect(ctx, &pb.ExpectRequest{Latch: latch, Expectation: &pb.Expectation{SuccessEveryMs: 1e8}})
	must(t, err)
	return ctx, open(t, Config{}), operator, latch
}

func TestOnlyWorkThatEndsWellIsASuccess(t *testing.T) {
	for _, way := range []string{"block", "elect", "defer", "closure"} {
		for _, end := range []string{"well", "error", "panic", "goexit", "cancel"} {
			way, end := way, end
			t.Run(way+"-"+end, func(t *testing.T) {
				ctx, client, operator, latch := realLatch(t)
				working, cancel := context.WithCancel(ctx)
				defer cancel()
				work := func(context.Context, *Grant) error {
					switch end {
					case "error":
						return errors.New("crash")
					case "panic":
						panic("crash")
					case "goexit":
						runtime.Goexit()
					case "cancel":
						cancel()
					}
					return nil
				}
				raised := make(chan any)
				go func() {
					defer func() { raised <- recover() }()
					defer client.Close()
					if way == "block" {
						if err := client.WithLatch(working, latch.Name, work); (err == nil) != (end == "well") {
							t.Error("the result is", err)
						}
						return
					}
					if way == "elect" {
						_ = client.Elect(working, latch.Name, work)
						return
					}
					grant, _ := client.Acquire(ctx, latch.Name)
					if way == "defer" {
						defer grant.Release()
					} else {
						defer func() { _ = grant.Release() }()
					}
					if work(working, grant) != nil || working.Err() != nil {
						_ = grant.Abandon()
					}
				}()
				if got := next(t, raised); (got != nil) != (end == "panic") {
					t.Error("the panic is", got)
				}
				list, err := operator.ListJobs(ctx, &pb.ListLatchesRequest{Prefix: latch.Name})
				must(t, err)
				if job := list.Jobs[0]; job.Holders != 0 || (job.LastSuccessMs != nil) != (end == "well") {
					t.Error(job)
				}
			})
		}
	}
}

func TestAPausedLatchHasWaitersAndNoHolder(t *testing.T) {
	ctx, client, operator, latch := realLatch(t)
	_, err := operator.Pause(ctx, &pb.PauseRequest{Latch: latch, By: "ada", Reason: "a\nb"})
	must(t, err)
	for _, wait := range []time.Duration{0, 200 * time.Millisecond} {
		_, err = client.Acquire(ctx, latch.Name, Wait(wait))
		if expect(t, err, ErrBusy, ""); !regexp.MustCompile(`paused by "ada" since 2\S+Z: "a\\nb"$`).MatchString(err.Error()) {
			t.Error(err)
		}
	}
	elected, seen := make(chan error, 1), errors.New("seen")
	go func() {
		elected <- client.Elect(ctx, latch.Name, func(context.Context, *Grant) error { return nil }, Participant("w"))
	}()
	if err := client.Observe(ctx, latch.Name, func(state Latch) error {
		if reflect.DeepEqual(state, Latch{Waiting: []string{"w"}}) {
			return seen
		}
		return nil
	}); err != seen {
		t.Fatal(err)
	}
	_, err = operator.Resume(ctx, &pb.ResumeRequest{Latch: latch})
	must(t, err)
	must(t, next(t, elected))
}

func TestCloseReportsASuccessBeforeItRevokes(t *testing.T) {
	f, client, ctx := start(t)
	// No repetition in the background gets a turn.
	client.cleaning, client.closeTime = make(gate), long
	grant := take(ctx, t, client, "a")
	f.set(func() {
		f.release = func(ctx context.Context) error { return refuse(ctx, codes.InvalidArgument, "invalid", "no") }
	})
	expect(t, grant.Release(), ErrInvalid, "invalid")
	next(t, f.released)
	early := make(chan int, 1)
	f.set(func() { f.release = func(context.Context) error { early <- len(f.revoked); return nil } })
	client.Close()
	if next(t, f.released).Abandoned || next(t, early) != 0 || len(f.revoked) != 1 {
		t.Error("the success has not come before the revocation")
	}
}

func TestAGrantThatWasLostOrNeverSeenIsAbandoned(t *testing.T) {
	f, client, ctx := start(t)
	grant := take(ctx, t, client, "a")
	f.losses <- &pb.LeaseState{LossCount: 1, Losses: []*pb.Loss{{RequestId: 1, FencingToken: grant.Token}}}
	next(t, grant.Context().Done())
	must(t, grant.Release())
	waiting, cancel := context.WithCancel(ctx)
	f.onAcquire(func(*pb.AcquireRequest, acquireStream) error { cancel(); return nil })
	if _, err := client.Acquire(waiting, "a"); err == nil || !next(t, f.released).Abandoned || !next(t, f.released).Abandoned {
		t.Error("a release claims a success", err)
	}
}

func TestAClosedClientRenewsUntilItsBlockHasEnded(t *testing.T) {
	f, client, ctx := start(t)
	client.closeTime = long
	err := client.WithLatch(ctx, "a", func(work context.Context, grant *Grant) error {
		must(t, client.Close())
		next(t, work.Done())
		_, err := client.Acquire(ctx, "b")
		expect(t, err, ErrClosed, "")
		if f.awaitBeat(t, client); len(f.released)+len(f.revoked) != 0 {
			t.Error("the latch of a running work was freed")
		}
		return work.Err()
	})
	if expect(t, err, ErrLost, LostReleased); len(f.revoked) != 1 || client.ctx.Err() == nil {
		t.Error("the end of the block has not finished the Close")
	}
}

func TestCloseNamesTheLatchesThatItKeeps(t *testing.T) {
	_, client, ctx := start(t)
	lines := logOf(client)
	grant := take(ctx, t, client, "b")
	defer grant.Release()
	_ = client.WithLatch(ctx, "a", func(context.Context, *Grant) error { return client.Close() })
	expectText(t, next(t, lines)+next(t, lines), "jobs_test.go", "return when its context ends", "Release before Close")
}

func TestOnlyWorkThatFailsAfterItsOwnSuccessIsWarned(t *testing.T) {
	f, client, ctx := start(t)
	lines, crash := logOf(client), errors.New("crash")
	work := func(end func(*Grant) error, result error) func(context.Context, *Grant) error {
		return func(_ context.Context, grant *Grant) error {
			defer end(grant)
			return result
		}
	}
	check := func(got, want error, isAbandoned bool) {
		t.Helper()
		if release := next(t, f.released); got != want || release.Abandoned != isAbandoned {
			t.Error(got, release)
		}
	}
	check(client.WithLatch(ctx, "well", work((*Grant).Release, nil)), nil, false)
	check(client.WithLatch(ctx, "abandoned", work((*Grant).Abandon, crash)), crash, true)
	check(client.WithLatch(ctx, "plain", work((*Grant).Err, crash)), crash, true)
	check(client.WithLatch(ctx, "block", work((*Grant).Release, crash)), crash, false)
	expectText(t, next(t, lines), `"block"`, "jobs_test.go", "Remove `defer grant.Release()`")
	check(client.Elect(ctx, "election", work((*Grant).Release, crash)), crash, false)
	expectText(t, next(t, lines), `"election"`, "has recorded a success")
}

func TestCloseBesideABlockEndsAWaitForALease(t *testing.T) {
	f, client, ctx := start(t)
	err := client.WithLatch(ctx, "a", func(context.Context, *Grant) error {
		// The fake answers nothing meanwhile.
		f.mu.Lock()
		defer f.mu.Unlock()
		result := make(chan error, 1)
		go func() {
			_, err := client.Acquire(ctx, "b", TTL(time.Minute))
			result <- err
		}()
		until(t, client, func() bool { return client.pools[time.Minute] != nil })
		must(t, client.Close())
		return next(t, result)
	})
	expect(t, err, ErrClosed, "")
}

func TestABlockThatKeepsAPreemptorWaitingGoesOnWithAWarning(t *testing.T) {
	f, client, ctx := start(t)
	lines := logOf(client)
	must(t, client.WithLatch(ctx, "a", func(work context.Context, grant *Grant) error {
		f.losses <- drain(1, pb.DrainKind_DRAIN_KIND_PREEMPTION)
		expectText(t, next(t, lines), `"a"`, "jobs_test.go", "use Elect")
		next(t, grant.Draining())
		return work.Err()
	}))
	if next(t, f.released).Abandoned {
		t.Error("finished work is no success")
	}
}
