package latchd

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc/metadata"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// participate joins once, and waits for the grant. It fails with ErrLost if the place is lost.
func (c *Client) participate(ctx context.Context, w *wait, until instant) (grant *Grant, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	p := &place{request: w.request, wait: w, until: until, stopWaiting: stop, changed: make(chan struct{}, 1)}
	if err := c.admit(ctx, p); err != nil {
		return nil, err
	}
	// The place is given up even if a callback of the program panics.
	defer func() {
		if grant != nil {
			return
		}
		p.lease.step(func(at instant) {
			if c.isClosed {
				err = errClosed()
			} else if p.over != nil && p.over != errReleased {
				err = p.over
			}
			p.member.Release(at)
			w.trail.Add(p.member)
		})
	}()
	if err := p.await(waiting); err != nil {
		return nil, err
	}
	if p.lease.session != nil && p.value != "" {
		// Join carries no value.
		if err := p.publish(ctx, p.value); err != nil {
			return nil, err
		}
	}
	return newGrant(p), nil
}

// await returns nil if the grant has begun, even if ctx has ended at the same moment.
func (p *place) await(ctx context.Context) error {
	l, c := p.lease, p.lease.c
	plan := c.newPlan()
	plan.lease = l
	plan.onFailure = func(err *Error, retry rules.Retry) {
		p.wait.note(err)
		if retry.Failures == 1 && p.onRetry != nil {
			p.report(ctx, err)
		}
	}
	for state := rules.Waiting; ; {
		var err error
		if state == rules.Waiting {
			err = c.call(ctx, plan, p.queue)
			plan.Timeout, plan.isNew = 0, false
		} else {
			select {
			case <-p.changed:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		c.mu.Lock()
		isHeld, over := p.isHeld, p.over
		state = p.member.State()
		c.mu.Unlock()
		switch {
		case over != nil && over != errReleased:
			return over
		case isHeld && over == nil:
			return nil
		case err == nil && state == rules.Waiting:
			// The reported grant may be over already.
			err = c.sleep(ctx, least(l.core.Pause(), 100*time.Millisecond))
		}
		if err != nil {
			return err
		}
	}
}

// report runs the program's callback. If ctx ends meanwhile, the release does not wait for it.
func (p *place) report(ctx context.Context, err error) {
	returned := make(chan struct{})
	defer close(returned)
	go func() {
		select {
		case <-ctx.Done():
			p.lease.step(func(at instant) {
				if !p.isHeld {
					p.member.Release(at)
				}
			})
		case <-returned:
		}
	}()
	p.onRetry(err)
}

// queue takes the place or continues in it, until an answer is not QUEUED.
func (p *place) queue(a *attempt) error {
	return p.follow(a, func(state rules.State, answer *pb.AcquireResponse) bool {
		return state == rules.Waiting && (answer.Heartbeat || answer.State == pb.AcquireState_ACQUIRE_STATE_QUEUED)
	})
}

var places = map[pb.AcquireState]rules.State{
	pb.AcquireState_ACQUIRE_STATE_QUEUED: rules.Queued, pb.AcquireState_ACQUIRE_STATE_HOLDING: rules.Holding,
	pb.AcquireState_ACQUIRE_STATE_BUSY: rules.Busy, pb.AcquireState_ACQUIRE_STATE_SKIPPED: rules.Skipped,
	pb.AcquireState_ACQUIRE_STATE_OUT: rules.Out,
}

// An opening is an Acquire with its first answer.
type opening struct {
	ticket rules.Ticket
	stream placeStream
	answer *pb.AcquireResponse
}

// follow asks for the place, and applies the answers while goesOn is true. With nil it applies one.
func (p *place) follow(a *attempt, goesOn func(rules.State, *pb.AcquireResponse) bool) error {
	l, m := p.lease, p.member
	var ticket rules.Ticket
	var state rules.State
	isOver := false
	l.step(func(at instant) {
		// A request after the end would outlive a member that needed no Release.
		if l.core.Advance(at); m.End == "" && a.outcome == nil {
			ticket = m.Ask(at)
		}
		isOver = m.End != ""
	})
	if isOver {
		return nil
	}
	begun, err := write(a, func() (begun opening, err error) {
		if begun.stream, err = p.open(a); err == nil {
			begun.answer, err = receive[pb.AcquireResponse](a, begun.stream)
		}
		begun.ticket = ticket
		return begun, err
	})
	for answer := begun.answer; err == nil; answer, err = receive[pb.AcquireResponse](a, begun.stream) {
		place, unknown := p.read(a, begun.stream, answer)
		if unknown != nil {
			return unknown
		}
		l.step(func(at instant) {
			if !answer.Heartbeat && !m.HasBegun && m.End == "" {
				if awaited := int(answer.WaitsFor); awaited != p.wait.awaited {
					p.wait.awaited, p.wait.holder = awaited, ""
				}
				p.answer, p.wait.holder, p.wait.setback = answer, either(answer.Holder, p.wait.holder), nil
				p.wait.paused = nil
				if len(answer.Pauses) > 0 {
					p.wait.paused = answer.Pauses[0]
				}
			}
			if !answer.Heartbeat {
				p.cause = answer.Cause
				m.Place(at, begun.ticket, place)
			}
			state = m.State()
		})
		if goesOn == nil || !goesOn(state, answer) {
			return nil
		}
		a.establish(streamPatience)
	}
	failure := *a.judge(err)
	if failure.Reason == "unimplemented" && p.hasMode() {
		failure = *errNoModes()
	}
	l.step(func(at instant) {
		if failure.status.EndsLease() && l.over == nil {
			l.over = &failure
		}
		if m.Fail(at, failure.status) {
			p.over = &failure
		} else if !m.HasBegun {
			failure.passing = true
		}
	})
	return &failure
}

// read converts an answer.
func (p *place) read(a *attempt, stream placeStream, answer *pb.AcquireResponse) (rules.Place, *Error) {
	place := rules.Place{
		State: places[answer.State], Cause: causes[answer.Cause], Token: answer.FencingToken, Index: answer.Index,
	}
	isSession := p.lease.session != nil
	switch {
	case answer.Heartbeat || place.State == rules.Queued || isSession && place.State == rules.Holding:
		return place, nil
	case place.State == rules.Holding && len(p.also) > 0 && len(answer.Grants) != 1+len(p.also):
		return place, passing(ErrUnavailable, "", "the node has granted %d of %d latches", len(answer.Grants), 1+len(p.also))
	case place.State == "":
		return place, newError(ErrRefused, "", "the node answered with the unknown state %v", answer.State)
	}
	// The node ends the stream now. A cancellation before that would cost both sides more.
	a.watchdog.Reset(100 * time.Millisecond)
	_, err := receive[pb.AcquireResponse](a, stream)
	if isSession && answer.Cause == pb.Cause_CAUSE_UNSPECIFIED && err == io.EOF {
		// The session is open, and Join names no cause for a participant that only waited.
		place.Cause = rules.Evicted
	}
	return place, nil
}

type placeStream interface {
	Recv() (*pb.AcquireResponse, error)
	Trailer() metadata.MD
}

// open sends the Acquire or the Join. A repetition changes nothing, and reports the present place.
func (p *place) open(a *attempt) (placeStream, error) {
	l, id := p.lease, p.member.ID
	if l.session != nil {
		stream, err := a.latches().Join(a.ctx, &pb.JoinRequest{Session: l.session, Participant: p.participant, RequestId: id})
		return joinStream{stream}, err
	}
	request := &pb.AcquireRequest{
		LeaseId: l.id, RequestId: id, Latch: p.latch, Participant: p.participant, Value: p.value,
		MinIntervalMs: milliseconds(p.minInterval),
		HearsDrain:    p.isRanked() && !p.refusesPreemption, KeepsGrant: p.keepsGrant(),
	}
	if p.slots > 1 {
		request.Slots = uint32(p.slots)
	}
	if p.hasLimit {
		wait := milliseconds(p.until - now())
		request.WaitMs = &wait
	}
	if p.hasMode() {
		p.addModes(request)
		return a.latches().AcquireInMode(a.ctx, request)
	}
	return a.latches().Acquire(a.ctx, request)
}

// A joinStream gives the responses of Join the form of those of Acquire.
type joinStream struct{ pb.LatchService_JoinClient }

var joinStates = map[pb.JoinState]pb.AcquireState{
	pb.JoinState_JOIN_STATE_QUEUED:  pb.AcquireState_ACQUIRE_STATE_QUEUED,
	pb.JoinState_JOIN_STATE_HOLDING: pb.AcquireState_ACQUIRE_STATE_HOLDING,
	pb.JoinState_JOIN_STATE_OUT:     pb.AcquireState_ACQUIRE_STATE_OUT,
}

func (s joinStream) Recv() (*pb.AcquireResponse, error) {
	r, err := s.LatchService_JoinClient.Recv()
	if err != nil {
		return nil, err
	}
	return &pb.AcquireResponse{
		State: joinStates[r.State], FencingToken: r.FencingToken, Term: r.Term, Holder: r.Holder,
		Index: r.Index, Cause: r.Cause, Heartbeat: r.Heartbeat,
	}, nil
}
