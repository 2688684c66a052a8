package latchd

import (
	"context"
	"time"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// A Latch is the state of a latch at one moment. It is empty if the latch does not exist.
type Latch struct {
	// Holders is in the order of the slots. Without [Slots] or [Shared] there is at most one.
	Holders []Holder
	// Waiting has the names of the other participants. The first is next.
	Waiting []string
	// WaitingModes has the mode of each of Waiting. It is nil if all are ordinary.
	WaitingModes []Mode
	// PrioritiesPaused is true while the cluster suspends preemption, because preemptors failed again
	// and again. At cluster version 3 it ignores priorities too.
	PrioritiesPaused bool
}

// A Mode is what a participant has asked for.
type Mode struct {
	Shared, Preempts bool
	Priority         int
	// GroupSize counts the latches of a call with [Also]. It is 0 for any other.
	GroupSize int
}

// A Holder is a participant with a grant.
type Holder struct {
	Name  string
	Token uint64
	Term  uint64
	Slot  int
	// Value is the text that the holder has published.
	Value string
	Mode  Mode
	// Drain is the running drain: "hand-over", "eviction", "preemption" or empty. Successor is to hold next.
	Drain, Successor string
}

func newLatch(state *pb.LatchState) (latch Latch) {
	for _, h := range state.GetHolders() {
		latch.Holders = append(latch.Holders, Holder{
			Name: h.Name, Token: h.FencingToken, Term: h.Term, Slot: int(h.Slot), Value: h.Value,
		})
	}
	if state != nil && state.Holder != nil && len(latch.Holders) == 0 {
		latch.Holders = []Holder{{Name: *state.Holder, Token: state.FencingToken, Term: state.Term, Value: state.Value}}
	}
	if all := state.GetParticipants(); len(all) > len(latch.Holders) {
		latch.Waiting = all[len(latch.Holders):]
	}
	for _, m := range state.GetModes() {
		mode := Mode{Shared: m.Shared, Preempts: m.Preempts, Priority: int(m.Priority), GroupSize: int(m.GroupSize)}
		if at := int(m.Position) - len(latch.Holders); at < 0 {
			latch.Holders[m.Position].Mode = mode
		} else if at < len(latch.Waiting) && mode != (Mode{}) {
			if latch.WaitingModes == nil {
				latch.WaitingModes = make([]Mode, len(latch.Waiting))
			}
			latch.WaitingModes[at] = mode
		}
	}
	for _, drain := range state.GetDrains() {
		for i := range latch.Holders {
			if h := &latch.Holders[i]; h.Slot == int(drain.Slot) {
				h.Drain, h.Successor = string(drainKind(drain.Kind)), drain.Successor
			}
		}
	}
	latch.PrioritiesPaused = state.GetPriorityPauseMs() > 0
	return latch
}

// Get reads a latch. The answer contains every change that was acknowledged before the call.
func (c *Client) Get(ctx context.Context, name string, options ...Option) (Latch, error) {
	r, err := c.newRequest(name, options)
	if err != nil {
		return Latch{}, err
	}
	var response *pb.GetLatchResponse
	err = c.call(ctx, c.newPlan(), func(a *attempt) (err error) {
		response, err = pb.NewClusterClient(a.conn).GetLatch(
			a.ctx, &pb.GetLatchRequest{Namespace: r.latch.Namespace, Name: name}, a.withTrailer())
		if first(a.trailer, "latchd-reason") == "no-such-latch" {
			return nil
		}
		return err
	})
	return newLatch(response.GetLatch().GetState()), err
}

// Observe calls see with the state of a latch, now and after every change. States never go back,
// except after a restore. A slow see misses older states.
//
// After the first state Observe outlasts outages, and [OnRetry] tells that the last state may be
// outdated. It returns the first error of see, the error of ctx, or a final error.
func (c *Client) Observe(ctx context.Context, name string, see func(Latch) error, options ...Option) error {
	r, err := c.newRequest(name, options)
	if err != nil {
		return err
	}
	const heartbeat = time.Second
	var index uint64
	var era int
	var stopped error
	p := c.newPlan()
	p.isBulky = true
	isTold := false
	p.onFailure = func(err *Error, retry rules.Retry) {
		if retry.Failures == 1 {
			isTold = false
			r.report(err)
		}
		if !isTold && now()-retry.Began >= c.longWait {
			isTold = true
			c.log.add(roomForWaits, "the observer of %v has waited %v for a node: %s", r, c.longWait, err.Message)
		}
	}
	err = c.call(ctx, p, func(a *attempt) error {
		if a.era != era {
			era, index = a.era, 0
		}
		stream, err := a.latches().Observe(
			a.ctx, &pb.ObserveRequest{Latch: r.latch, AfterIndex: index, HeartbeatMs: milliseconds(heartbeat)})
		for err == nil && stopped == nil {
			var response *pb.ObserveResponse
			if response, err = receive[pb.ObserveResponse](a, stream); err != nil {
				break
			}
			if a.watchdog.Stop(); c.isLingering.Load() {
				return errClosed()
			}
			if !response.Heartbeat && response.Index >= index {
				index, stopped = response.Index, see(newLatch(response.State))
			}
			a.establish(heartbeat * 3)
		}
		return err
	})
	if err != nil {
		return err
	}
	return stopped
}
