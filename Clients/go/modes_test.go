package latchd

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	pb "example.com/latchd/latchdv1"
)

// grantAll gives each latch its request id as the token.
func grantAll(r *pb.AcquireRequest, stream acquireStream) error {
	answer := holding(r.RequestId)
	for i := 0; len(r.Also) > 0 && i <= len(r.Also); i++ {
		answer.Grants = append(answer.Grants, &pb.GroupGrant{FencingToken: r.RequestId + uint64(i), Slot: uint32(i)})
	}
	return stream.Send(answer)
}

func drain(id uint64, kind pb.DrainKind) *pb.LeaseState {
	return &pb.LeaseState{Drains: []*pb.DrainState{{RequestId: id, FencingToken: id, Kind: kind}}}
}

func TestSenselessModesNeedNoNetwork(t *testing.T) {
	_, client, ctx := start(t)
	var many []string
	for i := 0; i < 64; i++ {
		many = append(many, fmt.Sprint(i))
	}
	preempt := Preempt(DefaultDrain)
	for want, options := range map[string][]Option{
		"Shared cannot be combined with Slots":     {Shared(), Slots(2)},
		"Shared cannot be combined with Priority":  {Shared(), Priority(-1)},
		"Also cannot be combined with MinInterval": {Also("b"), MinInterval(time.Hour)},
		"Also cannot be combined with Preempt":     {Also("b"), preempt},
		"skip the work":                            {preempt, MinInterval(time.Hour)},
		"only try":                                 {preempt, Wait(0)},
		"not 0s":                                   {Preempt(0)},
		"a bare number":                            {Preempt(30)},
		`"a" is named twice`:                       {Also("b", "a")},
		`"b" is named twice`:                       {Also("b"), Also("b")},
		"is empty":                                 {Also("")},
		"not 65":                                   {Also(many...)},
	} {
		_, err := client.Acquire(ctx, "a", options...)
		expect(t, err, ErrInvalid, "")
		expectText(t, err.Error(), want)
	}
}

func TestModesNeverBecomeAPlainLock(t *testing.T) {
	f, client, ctx := start(t)
	for _, isLevel1 := range []bool{true, false} {
		f.set(func() { f.isLevel1 = isLevel1 })
		for _, option := range []Option{Shared(), Priority(1), Preempt(DefaultDrain), Also("b")} {
			err := client.Elect(ctx, "a", nil, option)
			expect(t, err, ErrRefused, "upgrade-needed")
			expectText(t, err.Error(), "cluster version 3")
		}
	}
	if len(f.acquired) > 0 {
		t.Error("Acquire was sent")
	}
}

func TestAGroupEndsWithAnyLatchAndIsReleasedAfterTheWork(t *testing.T) {
	f, client, ctx := start(t)
	f.set(func() { f.inMode = grantAll })
	group, single := take(ctx, t, client, "a", Also("b", "c")), take(ctx, t, client, "d")
	want := []Part{{"a", 1, 0, 0}, {"b", 2, 0, 1}, {"c", 3, 0, 2}}
	if !reflect.DeepEqual(group.Parts(), want) || single.Token != 4 {
		t.Fatal(group.Parts(), single.Token)
	}
	f.losses <- loss(1, 3, pb.Cause_CAUSE_EVICTED)
	expectLoss(t, group, LostEvicted)
	must(t, single.Release())
	must(t, group.Release())
	if first, second := next(t, f.released), next(t, f.released); first.RequestId != 4 || second.RequestId != 1 {
		t.Error(first, second)
	}
}

func TestOnlyAHolderWithAPriorityCanLoseToAPreemptor(t *testing.T) {
	f, client, ctx := start(t)
	f.set(func() { f.inMode = grantAll })
	for _, c := range []struct {
		options        []Option
		loses, isAsked bool
	}{
		{nil, false, true}, {[]Option{Shared(), Also("b")}, false, true}, {[]Option{Slots(2)}, false, true},
		{[]Option{Priority(-1)}, true, false}, {[]Option{Preempt(DefaultDrain)}, true, false},
		{[]Option{NoPreempt()}, false, false}, {[]Option{NoPreempt(), Priority(1)}, false, false},
	} {
		take(ctx, t, client, "a", c.options...)
		if sent := next(t, f.acquired); sent.HearsDrain != c.loses || sent.KeepsGrant != c.isAsked {
			t.Error(sent)
		}
	}
}

func TestOverdueDrainEndsTheGrantOfAnElectionButFreesNoLatch(t *testing.T) {
	f, client, ctx := start(t)
	plain := take(ctx, t, client, "a")
	must(t, client.Elect(ctx, "b", func(work context.Context, grant *Grant) error {
		if grant.Token > 2 {
			return nil
		}
		running := drain(2, pb.DrainKind_DRAIN_KIND_PREEMPTION)
		running.Drains[0].RemainingMs = 1
		f.losses <- running
		next(t, work.Done())
		must(t, grant.Err())
		f.losses <- drain(1, pb.DrainKind_DRAIN_KIND_PREEMPTION)
		f.losses <- drain(2, pb.DrainKind_DRAIN_KIND_PREEMPTION)
		expectLoss(t, grant, LostPreempted)
		if f.awaitBeat(t, client); len(f.released) > 0 {
			t.Error("the latch was released under the work")
		}
		return nil
	}))
	until(t, client, func() bool { return len(f.released) == 2 })
	next(t, plain.Draining())
	must(t, plain.Err())
}

func TestAGrantWithAPriorityShowsADrainBeforeItsLoss(t *testing.T) {
	f, client, ctx := start(t)
	f.set(func() { f.inMode = grantAll })
	grant := take(ctx, t, client, "a", Priority(-1))
	early := grant.Draining()
	f.losses <- drain(1, pb.DrainKind_DRAIN_KIND_PREEMPTION)
	next(t, early)
	must(t, grant.Context().Err())
	f.losses <- loss(1, 1, pb.Cause_CAUSE_EXPIRED)
	expectLoss(t, grant, LostPreempted)
	next(t, grant.Draining())
}

func TestAnElectionStepsDownAndQueuesAgain(t *testing.T) {
	f, client, ctx := start(t)
	done := errors.New("done")
	var reasons []string
	err := client.Elect(ctx, "a", func(ctx context.Context, grant *Grant) error {
		if grant.Token == 3 {
			return done
		}
		f.losses <- drain(grant.Token, pb.DrainKind_DRAIN_KIND_HAND_OVER)
		next(t, ctx.Done())
		must(t, grant.Err())
		if len(f.released) != int(grant.Token)-1 {
			t.Error("the latch was released under the work")
		}
		if grant.Token == 2 {
			return grant.Release()
		}
		return ctx.Err()
	}, OnRetry(func(err error) { reasons = append(reasons, reasonOf(err)) }))
	if err != done || !reflect.DeepEqual(reasons, []string{LostHandedOver, LostHandedOver}) {
		t.Error(err, reasons)
	}
}

func TestFailedWorkHasAnExitStatusOnlyWithAPriority(t *testing.T) {
	f, client, ctx := start(t)
	f.set(func() { f.inMode = grantAll })
	crash := errors.New("crash")
	for _, c := range []struct {
		end      string
		option   Option
		isFailed bool
	}{
		{"error", Priority(5), true}, {"panic", Preempt(DefaultDrain), true}, {"error", Priority(0), false},
		{"success", Priority(5), false}, {"cancel", Priority(5), false},
	} {
		func() {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer func() { _ = recover() }()
			_ = client.Elect(ctx, "a", func(context.Context, *Grant) error {
				switch c.end {
				case "success":
					return nil
				case "panic":
					panic(crash)
				case "cancel":
					cancel()
				}
				return crash
			}, c.option)
		}()
		if got := next(t, f.released); (got.ExitStatus != nil) != c.isFailed || c.isFailed && *got.ExitStatus != 1 {
			t.Error(c.end, got)
		}
	}
}

func TestAPreemptorWhoseWaitIsOverDisturbsNobody(t *testing.T) {
	f, client, ctx := start(t)
	f.set(func() { f.inMode = grantAll })
	for wait, want := range map[time.Duration]uint64{time.Nanosecond: 0, time.Hour: 30_000} {
		take(ctx, t, client, "a", Preempt(DefaultDrain), Wait(wait))
		if sent := next(t, f.acquired); sent.GetPreemptDrainMs() != want || (sent.PreemptDrainMs == nil) != (want == 0) {
			t.Error(wait, sent)
		}
	}
}

func TestAPreemptorThatIsLeavingAsksNoMore(t *testing.T) {
	f, client, ctx := start(t)
	f.set(func() { f.inMode = grantAll })
	grant := take(ctx, t, client, "a", Preempt(DefaultDrain))
	f.losses <- loss(1, 1, pb.Cause_CAUSE_HANDED_OVER)
	expectLoss(t, grant, LostHandedOver)
	next(t, f.released)

	leaving, leave := context.WithCancel(ctx)
	defer leave()
	err := client.Elect(leaving, "a", func(work context.Context, _ *Grant) error {
		f.losses <- loss(2, 2, pb.Cause_CAUSE_HANDED_OVER)
		next(t, work.Done())
		leave()
		return nil
	}, Preempt(DefaultDrain))
	if next(t, f.released); err != context.Canceled || len(f.acquired) != 2 {
		t.Errorf("%v after %d requests", err, len(f.acquired))
	}
}

func TestAViewHasModesAndDrains(t *testing.T) {
	holder := "a"
	got := newLatch(&pb.LatchState{
		Holder: &holder, Participants: []string{"a", "b", "c"}, PriorityPauseMs: 5,
		Modes:  []*pb.ParticipantMode{{GroupSize: 2, HearsDrain: true}, {Position: 2, Priority: -1, Preempts: true}},
		Drains: []*pb.DrainState{{Kind: pb.DrainKind_DRAIN_KIND_HAND_OVER, Successor: "b"}},
	})
	want := Latch{
		Holders: []Holder{{Name: "a", Mode: Mode{GroupSize: 2}, Drain: "hand-over", Successor: "b"}},
		Waiting: []string{"b", "c"}, WaitingModes: []Mode{{}, {Priority: -1, Preempts: true}}, PrioritiesPaused: true,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
}
