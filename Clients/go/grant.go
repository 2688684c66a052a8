package latchd

import (
	"context"
	"runtime"
	"time"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// A Grant is the right to act as the holder of a latch until a deadline. Each renewal moves the
// deadline. A grant that is over never becomes valid again. It is safe for concurrent use.
//
// If the program refers neither to a valid grant nor to its context, the client logs a warning
// after the next garbage collection. The latch stays held, because work may still run under it.
type Grant struct {
	// Token grows with every grant of the slot. Send it with every write, and let the store refuse
	// a smaller token than the largest it has seen for this slot.
	Token uint64
	// Term counts the grants of the slot.
	Term uint64
	// Slot is between 0 and the number of [Slots] less one.
	Slot int

	handle *handle
}

// A handle is the program's way to a place. The client never refers to it.
type handle struct{ *place }

func newGrant(p *place) *Grant {
	h := &handle{p}
	runtime.SetFinalizer(h, func(h *handle) {
		if h.err() == nil {
			h.lease.c.log.add(roomForLosses,
				"nothing refers to the grant of %v, so it cannot be released; it stays held until Close", h.request)
		}
	})
	return &Grant{Token: p.answer.FencingToken, Term: p.answer.Term, Slot: int(p.answer.Slot), handle: h}
}

// Context returns a context that is cancelled when the grant is over: at a loss, at its release,
// or shortly before its deadline. [Grant.Err] has the reason.
func (g *Grant) Context() context.Context {
	p := g.handle.place
	p.lease.c.mu.lock(true)
	defer p.lease.c.mu.Unlock()
	if p.ctx == nil {
		if p.ctx, p.cancel = context.WithCancel(context.Background()); p.over != nil {
			p.cancel()
		}
	}
	return grantContext{p.ctx, &p.cancel, g.handle}
}

// Err returns nil while the grant is valid, and then an [ErrLost]. It needs no network. Call it
// before each important step.
func (g *Grant) Err() error { return g.handle.err() }

// Deadline returns the moment before which no other participant gets the latch, unless an operator
// steps in. It counts from the sending of the last acknowledged renewal. The grant ends a twentieth
// of the TTL earlier, at most 250 ms. After that the deadline moves no more. A release or any other
// loss moves it into the past.
func (g *Grant) Deadline() (deadline time.Time) {
	g.handle.look(func(m *rules.Member) {
		end := m.Deadline()
		if m.End != "" && m.End != rules.Deadline {
			end = least(end, m.EndedAt)
		}
		wall := time.Now()
		deadline = wall.Add(end - now())
	})
	return deadline
}

// Jeopardy returns a channel that is closed when the cluster stops confirming the grant, or when
// the grant is over. It warns of a loss: finish the present step, and begin no long one. If the
// cluster confirms the grant again, later calls return a new channel.
func (g *Grant) Jeopardy() (jeopardy <-chan struct{}) {
	p := g.handle.place
	p.look(func(*rules.Member) {
		if p.jeopardy == nil {
			if p.jeopardy = make(chan struct{}); p.isInJeopardy {
				close(p.jeopardy)
			}
		}
		jeopardy = p.jeopardy
	})
	return jeopardy
}

// Draining returns a channel that is closed when an operator or a preemptor asks for the latch. The
// grant stays valid: finish the work, and release it. The channel stays open if the grant ends
// without such a request.
func (g *Grant) Draining() (draining <-chan struct{}) {
	p := g.handle.place
	p.look(func(*rules.Member) {
		if p.draining == nil {
			if p.draining = make(chan struct{}); p.isDraining {
				close(p.draining)
			}
		}
		draining = p.draining
	})
	return draining
}

// A Part is the grant of one latch of a call.
type Part struct {
	Name        string
	Token, Term uint64
	Slot        int
}

// Parts returns the token of each latch, in the order of the call: the first, and then those of [Also].
func (g *Grant) Parts() []Part {
	p := g.handle.place
	parts := []Part{{p.latch.Name, g.Token, g.Term, g.Slot}}
	for i, name := range p.also {
		one := p.answer.Grants[i+1]
		parts = append(parts, Part{name, one.FencingToken, one.Term, int(one.Slot)})
	}
	return parts
}

// Publish shows a text of at most 1024 bytes to those who read the latch, until it changes hands.
func (g *Grant) Publish(ctx context.Context, value string) error {
	if err := checkText("value", value); err != nil {
		return err
	}
	return g.handle.publish(ctx, value)
}

// Release ends the grant, and lets the next participant hold the latch. Call it when the work has
// stopped. A second call does nothing.
//
// It fails if no node confirms it before the deadline or within [Config.Timeout]. The client then
// goes on trying in the background, so most callers can ignore the error.
//
// The term counts as a success for `latchctl expect`, unless the grant was lost or a panic runs the
// deferred call. After work that has failed, call [Grant.Abandon]. [Client.WithLatch] does both.
// Its work should not call Release, because that success stays even if the work then fails.
func (g *Grant) Release() error { return g.release(!isUnwinding()) }

// Abandon is Release for work that has failed or was cut short. Its term is no success.
func (g *Grant) Abandon() error { return g.release(false) }

// isUnwinding reports whether a panic or Goexit runs the caller. recover would end that panic.
func isUnwinding() bool {
	var callers [16]uintptr
	for _, pc := range callers[:runtime.Callers(3, callers[:])] {
		if name := runtime.FuncForPC(pc - 1).Name(); name == "runtime.gopanic" || name == "runtime.Goexit" {
			return true
		}
	}
	return false
}

func (g *Grant) release(isFinished bool) error {
	p, l, c := g.handle.place, g.handle.lease, g.handle.lease.c
	var left time.Duration
	var cancelWork context.CancelFunc
	c.mu.exit.Lock()
	l.stepFirst(func(at instant) {
		if l.core.Advance(at); p.member.End == "" {
			left, p.isReleasing = p.member.Deadline()-at, true
			// An election steps down even if its drain is called off.
			p.isFinished.Store(isFinished && !(p.isElection && p.isDraining))
		}
		cancelWork, p.cancelWork = p.cancelWork, nil
		// After a withdrawn right the servers end the term. The ledger must not say that the holder left.
		if p.member.End != rules.Denied {
			p.member.Release(at)
		}
	})
	c.mu.exit.Unlock()
	runtime.SetFinalizer(g.handle, nil)
	if cancelWork != nil {
		cancelWork()
	}
	if left == 0 {
		// The program may end next, before the line about its loss is written.
		ctx, cancel := context.WithTimeout(context.Background(), logTime)
		defer cancel()
		c.log.flush(ctx.Done())
		return nil
	}
	err := p.sendRelease(c.ctx, least(left, c.timeout))
	if err == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.isReleasing = false
	if p.settle(); c.isClosed {
		return errClosed()
	}
	return err
}

// look shows the member as it is now. It takes c.mu.
func (p *place) look(see func(*rules.Member)) {
	l := p.lease
	l.stepFirst(func(at instant) {
		l.core.Advance(at)
		l.settle()
		see(p.member)
	})
}

// err takes c.mu once for each renewal, so that goroutines which poll the grant delay none.
func (p *place) err() (err error) {
	if until := instant(p.validUntil.Load()); until != 0 && now() < until {
		return nil
	}
	p.look(func(m *rules.Member) {
		if p.over != nil {
			err = p.over
		} else {
			p.validUntil.Store(int64(m.EndsAt()))
		}
	})
	return err
}

func (p *place) publish(ctx context.Context, value string) error {
	if err := p.err(); err != nil {
		return err
	}
	l := p.lease
	request := &pb.PublishRequest{Session: l.session, FencingToken: p.answer.FencingToken, Value: value, Slot: p.answer.Slot}
	if l.session == nil {
		request.LeaseId, request.Latch = l.id, p.latch
	}
	plan := l.c.newPlan()
	plan.lease, plan.isNew = l, false
	return l.c.call(ctx, plan, func(a *attempt) error {
		_, err := write(a, func() (*pb.PublishResponse, error) { return a.latches().Publish(a.ctx, request, a.withTrailer()) })
		return err
	})
}

// bind returns the context of the work, which ends with parent, with the grant, and at an election's drain.
func (g *Grant) bind(parent context.Context) context.Context {
	ctx, cancel := context.WithCancel(parent)
	p := g.handle.place
	p.look(func(*rules.Member) {
		if p.cancelWork = cancel; p.over != nil || p.isDraining && p.isElection {
			go cancel()
		}
	})
	return grantContext{ctx, &cancel, g.handle}
}

// A grantContext reads the clock whenever it is asked. After a pause of the process, the work may
// run before the timer that ends the grant.
type grantContext struct {
	context.Context
	// cancel is a pointer, so that contexts can be compared.
	cancel *context.CancelFunc
	handle *handle
}

func (c grantContext) Done() <-chan struct{} {
	_ = c.Err()
	return c.Context.Done()
}

func (c grantContext) Err() error {
	if c.Context.Err() == nil && c.handle.err() != nil {
		(*c.cancel)()
	}
	return c.Context.Err()
}
