package latchd

import (
	"context"
	"sync/atomic"
	"time"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// A place drives the rules of one participation, from the queue to the release. It has at most one
// grant. Its methods need c.mu, unless they take a context or an attempt.
type place struct {
	*request
	wait   *wait
	until  instant
	lease  *lease
	member *rules.Member
	// answer is the newest one that was applied before the grant or the end.
	answer *pb.AcquireResponse
	// cause is that of the newest answer.
	cause pb.Cause
	// over says why the participation has ended.
	over *Error
	// validUntil lets the program ask its grant without c.mu. It is never later than the grant's end.
	validUntil atomic.Int64
	// exitStatus is what the Release reports about the work.
	exitStatus atomic.Pointer[uint32]
	// isFinished says that the work has come to its own end under a valid grant. Otherwise the Release
	// is no success.
	isFinished atomic.Bool

	// The waiter is interrupted by stopWaiting, and learns of other changes by changed.
	stopWaiting context.CancelFunc
	changed     chan struct{}
	// Whether a goroutine sends the Release, and whether one asks for a confirmation.
	isReleasing, isConfirming bool

	// The signals of the grant are made at their first use. jeopardy is closed while isInJeopardy is set.
	isHeld, isInJeopardy  bool
	isDraining, isOverdue bool
	jeopardy, draining    chan struct{}
	ctx                   context.Context
	cancel, cancelWork    context.CancelFunc
}

// A seat is one slot of a latch.
type seat struct {
	namespace, name string
	slot            uint32
}

func (r *request) seat(slot uint32) seat { return seat{r.latch.Namespace, r.latch.Name, slot} }

// settle does what the state of the member demands.
func (p *place) settle() {
	l, m := p.lease, p.member
	if m.HasBegun && !p.isHeld && p.over == nil {
		p.isHeld, l.c.held[p.seat(p.answer.Slot)] = true, p
		if l.session != nil {
			go p.followJoin(l.ctx)
		}
	}
	if m.Drain() != "" && !p.isDraining {
		p.beginDrain()
	}
	if m.End != "" && p.over == nil {
		p.end(p.explain())
	}
	state := m.State()
	if m.HasBegun {
		p.setJeopardy(state != rules.Holding)
	}
	select {
	case p.changed <- struct{}{}:
	default:
	}
	switch {
	case state == rules.Doubted && !p.isConfirming:
		p.isConfirming = true
		go p.confirm(l.ctx)
	case m.MustRelease && !p.isReleasing:
		p.isReleasing = true
		go p.keepReleasing(l.ctx)
	case l.session != nil && !l.core.IsOver && !m.IsKnown():
		// A session serves one participant, and its Release has closed it.
		if l.end(errEnded()); !p.isReleasing {
			go l.revoke(l.c.ctx)
		}
	}
}

// end signals the end of the participation. A context of the program is cancelled by a goroutine,
// because that calls its methods.
func (p *place) end(why *Error) {
	c := p.lease.c
	p.over = why
	p.validUntil.Store(0)
	if !p.isHeld {
		go p.stopWaiting()
		return
	}
	if seat := p.seat(p.answer.Slot); c.held[seat] == p {
		delete(c.held, seat)
	}
	if p.cancel != nil {
		p.cancel()
	}
	if p.cancelWork != nil {
		go p.cancelWork()
	}
	if why != errReleased {
		c.log.add(roomForLosses, "the grant with token %d of %v is lost: %s%s",
			p.member.Token, p.request, why.Message, p.keptText())
	}
}

// keptText says why Close does not free the latch, and names the remedy.
func (p *place) keptText() string {
	switch {
	case p.member.End != rules.Closed:
		return ""
	case p.isBlock:
		return ". The latch stays held until the work of that call returns: let it return when its context ends"
	}
	return ". The latch stays held for its TTL: call Release before Close"
}

// beginDrain signals the drain, and ends the work of an election.
func (p *place) beginDrain() {
	if p.isDraining = true; p.draining != nil {
		close(p.draining)
	}
	if p.cancelWork != nil && p.isElection {
		go p.cancelWork()
	}
}

// warnOverdue tells the program once that its work keeps a preemptor waiting.
func (p *place) warnOverdue() {
	if !p.isOverdue {
		p.isOverdue = true
		p.lease.c.log.add(roomForLosses, "a preemptor still waits for %v. To yield, watch Grant.Draining, "+
			"use Elect, or pass Priority(-1). To refuse, pass NoPreempt()", p.request)
	}
}

// noteFailure lets the cluster see the crash loop of a preferred participant.
func (p *place) noteFailure(*rules.Member) {
	if status := uint32(1); p.isRanked() && p.over == nil && !p.isDraining {
		p.exitStatus.Store(&status)
	}
}

func (p *place) setJeopardy(isInJeopardy bool) {
	if isInJeopardy && !p.isInJeopardy && p.jeopardy != nil {
		close(p.jeopardy)
	} else if !isInJeopardy && p.isInJeopardy {
		p.jeopardy = nil
	}
	p.isInJeopardy = isInJeopardy
}

var (
	errReleased = newError(ErrLost, LostReleased, "the grant was released")
	losses      = map[rules.State]*Error{
		rules.Deadline:    newError(ErrLost, LostDeadline, "no renewal was acknowledged before the deadline"),
		rules.Evicted:     newError(ErrLost, LostEvicted, "an operator has evicted the participant"),
		rules.HandedOver:  newError(ErrLost, LostHandedOver, "the latch was handed over"),
		rules.Preempted:   newError(ErrLost, LostPreempted, "a participant of higher priority asked for the latch, and the time to drain is over"),
		rules.Deleted:     newError(ErrLost, LostDeleted, "the latch was deleted"),
		rules.Denied:      newError(ErrLost, LostDenied, "the right to hold the latch was withdrawn"),
		rules.Unconfirmed: newError(ErrLost, LostOther, "more grants were lost than the servers can list"),
	}
)

func errLostByClose() *Error { return newError(ErrLost, LostReleased, "the client is closed") }

func errEnded() *Error { return newError(ErrLost, LostEnded, "the lease has ended on the servers") }

// explain returns the error for the end of the member.
func (p *place) explain() *Error {
	name, end := p.latch.Name, p.member.End
	switch {
	case end == rules.Closed:
		return errLostByClose()
	case end == rules.Released:
		return errReleased
	case losses[end] != nil:
		own := *losses[end]
		return &own
	case end == rules.Ended && p.lease.over != nil:
		return p.lease.over
	case p.cause == pb.Cause_CAUSE_CLOSED || p.cause == pb.Cause_CAUSE_EXPIRED || p.cause == pb.Cause_CAUSE_RESTORED:
		return errEnded()
	case end == rules.UsedUp:
		err := passing(ErrUnavailable, "", "the request was refused or over before an answer came")
		err.rejoins = true
		return err
	case end == rules.Unavailable:
		return passing(ErrUnavailable, "", "no node could say whether the latch %q is free", name)
	case end == rules.Busy && p.minInterval > 0 && p.answer.GetState() != pb.AcquireState_ACQUIRE_STATE_BUSY:
		return p.errUnseenTerm()
	case end == rules.Busy:
		return p.wait.errBusy(p.wait.holder)
	case end == rules.Skipped:
		age := duration(p.answer.SinceLastTermMs)
		err := newError(ErrSkipped, "", "a term of the latch %q began %v ago", name, age)
		if p.wait.trail.Add(p.member); p.wait.trail.MayOwn(p.member.EndedAt, age) {
			err = p.errUnseenTerm()
		}
		err.rest = p.minInterval - age
		return err
	}
	return newError(ErrLost, LostOther, "the participant is no longer in the latch")
}

func (w *wait) errBusy(holder string) *Error {
	if w.paused != nil {
		return newError(ErrBusy, "", "%s", w.pauseText())
	}
	if holder == "" {
		return newError(ErrBusy, "", "the latch %q was not granted in the time given", w.name(w.awaited))
	}
	return newError(ErrBusy, "", "the latch %q is held by %q", w.name(w.awaited), holder)
}

func (r *request) errUnseenTerm() *Error {
	return passing(ErrUnavailable, "outcome-unknown",
		"an answer was lost, so this call may have begun a term of the latch %q in which no work ran", r.latch.Name)
}

// confirm asks for the place of a doubted grant until a node has confirmed its token.
func (p *place) confirm(ctx context.Context) {
	l, c := p.lease, p.lease.c
	for isOpen := true; isOpen; isOpen = isOpen && c.sleep(ctx, l.core.Pause()) == nil {
		_ = c.call(ctx, l.newPlan(c.confirming, c.timeout), func(a *attempt) error { return p.follow(a, nil) })
		l.step(func(at instant) {
			l.core.Advance(at)
			isOpen = p.member.State() == rules.Doubted
			p.isConfirming = isOpen
		})
	}
}

// followJoin lets the holder of a session learn of its loss before the next renewal.
func (p *place) followJoin(ctx context.Context) {
	l := p.lease
	_ = l.c.call(ctx, plan{Retry: rules.Retry{Patience: streamPatience}, lease: l}, func(a *attempt) error {
		return p.follow(a, func(state rules.State, _ *pb.AcquireResponse) bool {
			return state == rules.Holding || state == rules.InJeopardy
		})
	})
}

// keepReleasing repeats the release while the lease lives. Other participants may keep that alive,
// so nothing else would free the latch.
func (p *place) keepReleasing(ctx context.Context) {
	c := p.lease.c
	for round, began, isTold := 0, now(), false; ; round++ {
		select {
		case c.cleaning <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := p.sendRelease(ctx, c.timeout)
		<-c.cleaning
		if err == nil || c.sleep(ctx, rules.Backoff(round, time.Second, dice())) != nil {
			return
		}
		if !isTold && now()-began >= c.longWait {
			isTold = true
			c.log.add(roomForWaits, "the release of %v has waited %v for a node: %v", p.request, c.longWait, err)
		}
	}
}

func (p *place) sendRelease(ctx context.Context, timeout time.Duration) error {
	l, c := p.lease, p.lease.c
	err := c.call(ctx, l.newPlan(c.releasing, timeout), func(a *attempt) error {
		if l.session != nil {
			return l.sendEnd(a)
		}
		release := &pb.ReleaseRequest{
			LeaseId: l.id, RequestId: p.member.ID, ExitStatus: p.exitStatus.Load(), Abandoned: !p.isFinished.Load(),
		}
		_, err := write(a, func() (*pb.ReleaseResponse, error) { return a.latches().Release(a.ctx, release, a.withTrailer()) })
		return err
	})
	if err == nil {
		l.stepFirst(p.member.Released)
	}
	return err
}
