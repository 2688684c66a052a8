package latchd

import (
	"context"
	"time"

	pb "example.com/latchd/latchdv1"
)

// A Grant is the right to act as the holder of a latch until a deadline. Each renewal moves the
// deadline. A grant that is over never becomes valid again. It is safe for concurrent use.
type Grant struct {
	// Token grows with every grant of the slot. Send it with every write, and let the store refuse
	// a smaller token than the largest it has seen for this slot.
	Token uint64
	// Term counts the grants of the slot.
	Term uint64
	// Slot is between 0 and the number of [Slots] less one.
	Slot int

	place *place
	// suspicion says why renewals may not keep this grant. Its deadline is then frozen.
	suspicion *Error
	frozen    instant
	endedAt   instant
	// jeopardy is closed while isInJeopardy is set. It and ctx are made at their first use.
	isInJeopardy bool
	jeopardy     chan struct{}
	ctx          context.Context
	cancels      []context.CancelFunc
}

var errReleased = newError(ErrLost, LostReleased, "the grant was released")

// Context returns a context that is cancelled when the grant is over: at a loss, at its release,
// or shortly before its deadline. [Grant.Err] has the reason.
func (g *Grant) Context() context.Context {
	c := g.place.lease.c
	c.mu.Lock()
	defer c.unlock()
	if g.ctx == nil {
		g.ctx = g.attach(context.WithCancel(context.Background()))
	}
	return g.ctx
}

// Err returns nil while the grant is valid, and then an [ErrLost]. It needs no network. Call it
// before each important step.
func (g *Grant) Err() error {
	c := g.place.lease.c
	c.mu.Lock()
	defer c.unlock()
	if g.advance(now()) {
		return nil
	}
	return g.place.over
}

// Deadline returns the moment before which no other participant gets the latch, unless an operator
// steps in. It counts from the sending of the last acknowledged renewal. The grant ends a twentieth
// of the TTL earlier, at most 250 ms. After that the deadline moves no more. A release or any other
// loss moves it into the past.
func (g *Grant) Deadline() time.Time {
	c := g.place.lease.c
	c.mu.Lock()
	defer c.unlock()
	wall, at := time.Now(), now()
	if !g.advance(at) && g.place.over.Reason != LostDeadline {
		return wall.Add(least(g.frozen, g.endedAt) - at)
	}
	return wall.Add(g.deadline() - at)
}

// Jeopardy returns a channel that is closed when the cluster stops confirming the grant, or when
// the grant is over. It warns of a loss: finish the present step, and begin no long one. If the
// cluster confirms the grant again, later calls return a new channel.
func (g *Grant) Jeopardy() <-chan struct{} {
	c := g.place.lease.c
	c.mu.Lock()
	defer c.unlock()
	g.advance(now())
	if g.jeopardy == nil {
		if g.jeopardy = make(chan struct{}); g.isInJeopardy {
			close(g.jeopardy)
		}
	}
	return g.jeopardy
}

// Publish shows a text of at most 1024 bytes to those who read the latch, until it changes hands.
func (g *Grant) Publish(ctx context.Context, value string) error {
	if err := checkText("value", value); err != nil {
		return err
	}
	if err := g.Err(); err != nil {
		return err
	}
	p, l := g.place, g.place.lease
	request := &pb.PublishRequest{Session: l.session, FencingToken: p.token, Value: value, Slot: uint32(g.Slot)}
	if l.session == nil {
		request.LeaseId, request.Latch = l.id, p.latch
	}
	return l.c.call(ctx, plan{lease: l, timeout: l.c.timeout, patience: patience}, func(a *attempt) error {
		_, err := a.latches().Publish(a.ctx, request, a.withTrailer())
		return err
	})
}

// Release ends the grant, and lets the next participant hold the latch. Call it when the work has
// stopped. A second call does nothing.
//
// It fails if no node confirms it before the deadline or within [Config.Timeout]. The client then
// goes on trying in the background, so most callers can ignore the error.
func (g *Grant) Release() error {
	p, c := g.place, g.place.lease.c
	c.mu.Lock()
	at := now()
	isValid, left := g.advance(at), g.deadline()-at
	isRepeated := p.isReleased
	p.isReleased = true
	p.end(errReleased)
	// After a withdrawn right the servers end the term. The ledger must not say that the holder left.
	if !isValid && !isRepeated && p.over.Reason != LostDenied {
		p.releaseAfter(0)
	}
	c.unlock()
	if !isValid {
		return nil
	}
	err := p.sendRelease(c.ctx, least(left, c.timeout))
	if err == nil {
		return nil
	}
	c.mu.Lock()
	defer c.unlock()
	p.releaseAfter(0)
	if c.isClosed {
		return errClosed()
	}
	return err
}

// The methods below need c.mu, except bind.

func (g *Grant) deadline() instant {
	if g.suspicion != nil || g.place.over != nil {
		return g.frozen
	}
	return g.place.lease.deadline
}

// advance applies the passing of time, and reports whether the grant is valid.
func (g *Grant) advance(at instant) bool {
	p, l := g.place, g.place.lease
	if p.over != nil {
		return false
	}
	if at < g.deadline()-l.lead() {
		g.setJeopardy(g.suspicion != nil || l.isInDoubt(at))
		return true
	}
	switch {
	case g.suspicion != nil:
		p.end(g.suspicion)
	case l.isDenied:
		p.end(newError(ErrLost, LostDenied, "the right to hold the latch was withdrawn"))
	default:
		p.end(newError(ErrLost, LostDeadline, "no renewal was acknowledged before the deadline"))
	}
	// The work may still run. It keeps the latch for as long as it would if this program had died.
	p.releaseAfter(most(l.confirmedAt+l.ttl, l.deadline) - at)
	return false
}

func (g *Grant) setJeopardy(isInJeopardy bool) {
	if isInJeopardy == g.isInJeopardy {
		return
	}
	g.isInJeopardy = isInJeopardy
	if !isInJeopardy {
		g.jeopardy = nil
		return
	}
	g.place.lease.isTroubled = true
	if g.jeopardy != nil {
		close(g.jeopardy)
	}
}

// end runs before the place is marked as over.
func (g *Grant) end() {
	g.frozen, g.endedAt = g.deadline(), now()
	if !g.isInJeopardy && g.jeopardy != nil {
		close(g.jeopardy)
	}
	g.isInJeopardy = true
	for _, cancel := range g.cancels {
		g.place.lease.c.cancelSoon(cancel)
	}
}

// bind returns a context that ends with parent and with the grant.
func (g *Grant) bind(parent context.Context) context.Context {
	ctx, cancel := context.WithCancel(parent)
	c := g.place.lease.c
	c.mu.Lock()
	defer c.unlock()
	return g.attach(ctx, cancel)
}

func (g *Grant) attach(ctx context.Context, cancel context.CancelFunc) context.Context {
	if g.place.over != nil {
		g.place.lease.c.cancelSoon(cancel)
	} else {
		g.cancels = append(g.cancels, cancel)
	}
	return &grantContext{ctx, cancel, g}
}

// A grantContext reads the clock whenever it is asked. After a pause of the process, the work may
// run before the timer that ends the grant.
type grantContext struct {
	context.Context
	cancel context.CancelFunc
	grant  *Grant
}

func (c *grantContext) Done() <-chan struct{} {
	c.Err()
	return c.Context.Done()
}

func (c *grantContext) Err() error {
	if c.Context.Err() == nil && c.grant.Err() != nil {
		c.cancel()
	}
	return c.Context.Err()
}
