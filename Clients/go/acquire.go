package latchd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// WithLatch waits for a latch, runs work, and releases the latch when work has returned or panicked.
// So work must wait for the goroutines that it starts. Its context ends with ctx and with the grant.
// A drain only closes [Grant.Draining].
//
// It returns the error of the wait or of work. If the grant or ctx ends under work, which then returns
// nil or its cancellation, the result is [ErrLost] or the error of ctx. Only nil is a success for
// `latchctl expect`.
func (c *Client) WithLatch(
	ctx context.Context, name string, work func(context.Context, *Grant) error, options ...Option,
) error {
	r, err := c.newRequest(name, options)
	if err != nil {
		return err
	}
	r.isBlock = true
	defer c.leaveBlock()
	grant, err := c.take(ctx, r)
	if err != nil {
		return err
	}
	loss, err := grant.run(ctx, work)
	if loss != nil && (err == nil || errors.Is(err, context.Canceled)) {
		return loss
	}
	return err
}

// Acquire waits for a latch. The caller must release the grant, also after a loss. Prefer
// [Client.WithLatch], which sees when and how the work ends.
//
// ctx limits only the wait, and the participant leaves the queue when it ends. A participant keeps
// its place through an outage, and joins again if it loses its place before the grant.
func (c *Client) Acquire(ctx context.Context, name string, options ...Option) (*Grant, error) {
	r, err := c.newRequest(name, options)
	if err != nil {
		return nil, err
	}
	return c.take(ctx, r)
}

// TryAcquire is Acquire with Wait(0): it fails with [ErrBusy] if the latch is not free.
func (c *Client) TryAcquire(ctx context.Context, name string, options ...Option) (*Grant, error) {
	r, err := c.newRequest(name, append(options[:len(options):len(options)], Wait(0)))
	if err != nil {
		return nil, err
	}
	return c.take(ctx, r)
}

func (c *Client) take(ctx context.Context, r *request) (*Grant, error) {
	w := c.startWait(ctx, r, r.hasLimit)
	defer w.timer.Stop()
	return c.acquire(ctx, w)
}

// A wait is the time from a call to its grant, over all its places. c.mu guards its fields.
type wait struct {
	*request
	c     *Client
	trail rules.Trail
	// The holder that the participant last waited for, and the last failure since.
	holder  string
	setback error
	// awaited is the index of the latch that holder holds.
	awaited int
	// paused is the pause of that latch in the newest answer.
	paused *pb.PauseState
	// timer logs a long wait.
	timer *time.Timer
}

func (c *Client) startWait(ctx context.Context, r *request, hasLimit bool) *wait {
	w := &wait{request: r, c: c}
	_, hasDeadline := ctx.Deadline()
	w.timer = time.AfterFunc(c.longWait, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if at := now(); at >= c.toldUntil {
			c.told, c.toldUntil = map[seat]bool{}, at+time.Minute
		}
		if cause, isOwn := w.cause(); (isOwn || !hasLimit && !hasDeadline) && !c.told[r.seat(0)] {
			c.told[r.seat(0)] = true
			c.log.add(roomForWaits, "a call has waited %v for %v: %s", c.longWait, r, cause)
		}
	})
	return w
}

// cause says what the call waits for, and whether that is a grant of the same client. It needs c.mu.
func (w *wait) cause() (_ string, isOwn bool) {
	for slot := 0; slot < w.slots; slot++ {
		if own := w.c.held[w.seat(uint32(slot))]; own != nil && own.wait != w {
			return fmt.Sprintf("this client holds it itself (%s)", own.origin()), true
		}
	}
	switch {
	case w.setback != nil:
		return w.setback.Error(), false
	case w.paused != nil:
		return w.pauseText(), false
	case w.holder != "" && w.awaited > 0:
		return fmt.Sprintf("its further latch %q is held by %q", w.name(w.awaited), w.holder), false
	case w.holder != "":
		return fmt.Sprintf("it is held by %q", w.holder), false
	}
	return "no node has named its holder yet", false
}

func (w *wait) pauseText() string {
	since := time.UnixMilli(int64(w.paused.SinceMs)).UTC().Format(time.RFC3339)
	return fmt.Sprintf("the latch %q is paused by %q since %s: %q", w.name(w.awaited), w.paused.By, since, w.paused.Reason)
}

func (w *wait) note(setback error) {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	w.setback = setback
}

// pause reports a setback that the call outlasts, and waits before the next round.
func (w *wait) pause(ctx context.Context, setback *Error, round int, shortest, longest time.Duration) error {
	w.note(setback)
	w.report(setback)
	pause := rules.Rejoin(round, setback.Reason == LostEvicted, dice())
	return sleep(ctx, least(most(pause, shortest), longest), w.c.closed)
}

func (c *Client) acquire(ctx context.Context, w *wait) (*Grant, error) {
	w.trail = rules.Trail{}
	until := rules.Never
	if w.hasLimit {
		until = now() + least(w.limit, rules.Never/2)
	}
	for round := 1; ; round++ {
		grant, err := c.participate(ctx, w, until)
		setback, _ := err.(*Error)
		if setback == nil || setback.Kind != ErrLost && !setback.rejoins {
			return grant, err
		}
		// Even a try is repeated once, because it may have met a lease that was over.
		if round > 1 && now() >= until {
			if why := setback.Reason; why == LostEvicted || why == LostPreempted || why == LostHandedOver {
				return nil, w.errBusy("")
			}
			return nil, newError(ErrUnavailable, setback.Reason, "the place in the queue was lost: %v", err)
		}
		if err := w.pause(ctx, setback, round, 0, until-now()); err != nil {
			return nil, err
		}
	}
}

// Elect takes part in a latch for a long time, and runs work under each grant. The context of work
// ends with the grant, with ctx, and at a drain, and work must then return soon. Elect releases the
// grant after work has returned, so work must wait for the goroutines that it starts.
//
// Elect joins again after a loss or a drain, outlasts outages and limits, and waits for the end of a
// [MinInterval]. It returns the result of a work that ends by itself, the error of ctx, or a final
// error such as [ErrDenied].
func (c *Client) Elect(
	ctx context.Context, name string, work func(context.Context, *Grant) error, options ...Option,
) error {
	r, err := c.newRequest(name, options)
	if err != nil {
		return err
	}
	r.isElection, r.isBlock = true, true
	defer c.leaveBlock()
	w := c.startWait(ctx, r, false)
	defer w.timer.Stop()
	for round := 1; ; round++ {
		began := now()
		grant, err := c.acquire(ctx, w)
		setback, _ := err.(*Error)
		if err == nil {
			w.timer.Stop()
			if setback, err = grant.run(ctx, work); setback == nil && ctx.Err() == nil {
				return err
			}
			w.timer.Reset(c.longWait)
		} else if setback == nil || !setback.mayPass() {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if now()-began > 10*time.Second+c.timeout {
			round = 1
		}
		if err := w.pause(ctx, setback, round, setback.rest, rules.Never); err != nil {
			return err
		}
	}
}

// run releases the grant even if work panics. loss is nil if the grant has lasted, and no election
// steps down.
func (g *Grant) run(ctx context.Context, work func(context.Context, *Grant) error) (loss *Error, result error) {
	hasFailed := true
	defer func() {
		if hasFailed && ctx.Err() == nil {
			g.handle.look(g.handle.noteFailure)
		}
		if p := g.handle.place; hasFailed && p.isFinished.Load() {
			p.lease.c.log.add(roomForLosses, "the work under %v has failed, but its own Release has recorded a success. "+
				"Remove `defer grant.Release()`: WithLatch and Elect release the latch themselves", p.request)
		}
		_ = g.release(!hasFailed)
	}()
	if result = work(g.bind(ctx), g); result == nil {
		result = ctx.Err()
	}
	hasFailed = result != nil
	if loss, _ = g.Err().(*Error); loss == errReleased {
		// The work has released its grant itself.
		loss = nil
	}
	g.handle.look(func(m *rules.Member) {
		if kind := m.Drain(); loss == nil && kind != "" && m.IsElection {
			loss = newError(ErrLost, either(drainReasons[kind], LostOther), "the election has stepped down (%s)", kind)
		}
	})
	return loss, result
}

var drainReasons = map[rules.DrainKind]string{
	rules.HandOver: LostHandedOver, rules.Eviction: LostEvicted, rules.Preemption: LostPreempted,
}
