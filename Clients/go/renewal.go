package latchd

import (
	"context"
	"time"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// renew keeps the lease alive, through one node after the other.
func (l *lease) renew(ctx context.Context) {
	p := plan{Retry: l.core.Renewing(), lease: l, isStubborn: true}
	_ = l.c.call(ctx, p, func(a *attempt) error {
		err := l.sendBeats(a, p.Patience)
		if err == nil || !l.leave(a) {
			return nil
		}
		return err
	})
}

// leave gives up the node of a renewal, and reports whether the lease goes on.
func (l *lease) leave(a *attempt) bool {
	// The pauses between gRPC's attempts to connect would outlast a short TTL.
	a.conn.ResetConnectBackoff()
	l.c.mu.lock(true)
	defer l.c.mu.Unlock()
	if l.over != nil {
		return false
	}
	l.c.cluster.demote(a.node)
	a.isLate = true
	if _, isKnown := l.suspects[a.node]; !isKnown {
		l.suspects[a.node] = a.sentAt
	}
	return true
}

// overtake cancels the calls that a confirmed renewal has overtaken, at the nodes that have left an
// earlier one unconfirmed. They would notice a frozen node much later. A node that is only slow keeps
// its calls: its late answers keep the lease alive, so a waiter must hear of its grant too.
func (l *lease) overtake(sentAt instant) {
	for suspect, since := range l.suspects {
		if since > sentAt {
			continue
		}
		delete(l.suspects, suspect)
		var stuck []*attempt
		for other := range l.attempts {
			if since < sentAt && other.node == suspect && other.sentAt < sentAt && !other.isLate {
				stuck = append(stuck, other)
			}
		}
		// A cancellation calls the context of the program.
		go func() {
			for _, other := range stuck {
				other.cancel()
			}
		}()
	}
}

// sendBeats returns nil if another goroutine has taken over, because an answer was late.
func (l *lease) sendBeats(a *attempt, patience time.Duration) error {
	stream, err := a.latches().KeepAlive(a.ctx)
	if err != nil {
		return err
	}
	for sequence := uint64(1); ; sequence++ {
		a.watchdog.Stop()
		request, sentAt, err := l.awaitBeat(a)
		if err != nil {
			return err
		}
		request.Sequence = sequence
		// A late answer still counts, while the next node is asked.
		a.watchdog.Reset(least(l.core.TTL, streamPatience))
		successor := time.AfterFunc(patience, func() {
			if l.leave(a) {
				l.renew(l.ctx)
			}
		})
		probe := time.AfterFunc(patience/2, l.c.probeAll)
		// If this fails, receive has the reason.
		_ = stream.Send(request)
		response, err := receive[pb.KeepAliveResponse](a, stream)
		probe.Stop()
		isLate := !successor.Stop()
		result, validForMs := rules.Failed, uint64(0)
		l.stepFirst(func(at instant) {
			if err == nil && response.Sequence == sequence {
				result, validForMs = l.applyBeat(at, response)
			}
			l.core.Renewed(at, sentAt, result, duration(validForMs))
			if result == rules.Alive && sentAt > l.confirmedAt {
				l.confirmedAt, l.c.roundTrip = sentAt, at-sentAt
				l.overtake(sentAt)
			}
		})
		switch {
		case isLate:
			return nil
		case err != nil:
			return err
		case result != rules.Alive:
			return passing(ErrUnavailable, "", "the node could not renew")
		}
		a.isEstablished = true
	}
}

// awaitBeat returns the next renewal when it is due.
func (l *lease) awaitBeat(a *attempt) (request *pb.KeepAliveRequest, sentAt instant, err error) {
	for request == nil && err == nil {
		var pause time.Duration
		l.stepFirst(func(at instant) {
			if pause = l.core.RenewAt() - at; pause > 0 {
				return
			}
			l.core.Beat(at)
			l.c.refresh()
			request, sentAt, a.sentAt = &pb.KeepAliveRequest{}, at, at
			if l.session != nil {
				request.Sessions = []*pb.Session{l.session}
			} else {
				request.Leases = []*pb.LeaseRenewal{{LeaseId: l.id, KnownLosses: l.core.KnownLosses}}
			}
		})
		if request == nil {
			// Timers may stand still while the machine sleeps.
			err = l.c.sleep(a.ctx, least(pause, time.Second))
		}
	}
	return request, sentAt, err
}

// applyBeat applies the losses in an answer, and returns the rest of it.
func (l *lease) applyBeat(at instant, response *pb.KeepAliveResponse) (_ rules.Renewal, validForMs uint64) {
	var state pb.SessionState
	switch {
	case len(response.Leases) == 1 && response.Leases[0].LeaseId == l.id:
		news := response.Leases[0]
		l.applyLosses(at, news)
		state, validForMs = news.State, news.ValidForMs
	case len(response.Sessions) == 1 && response.Sessions[0].SessionId == l.id:
		life := response.Sessions[0]
		state, validForMs = life.State, life.ValidForMs
		if state == pb.SessionState_SESSION_STATE_JEOPARDY && life.Denied {
			return rules.NoRight, 0
		}
		if state == pb.SessionState_SESSION_STATE_ALIVE && life.Index != 0 {
			l.core.Shows(at, life.FencingToken, life.Index, causes[life.Cause])
		}
	default:
		return rules.Omitted, 0
	}
	switch state {
	case pb.SessionState_SESSION_STATE_ALIVE:
		return rules.Alive, validForMs
	case pb.SessionState_SESSION_STATE_LOST:
		return rules.Lost, 0
	}
	return rules.Jeopardy, 0
}

var causes = map[pb.Cause]rules.State{
	pb.Cause_CAUSE_EVICTED: rules.Evicted, pb.Cause_CAUSE_DELETED: rules.Deleted,
	pb.Cause_CAUSE_HANDED_OVER: rules.HandedOver, pb.Cause_CAUSE_EXPIRED: rules.Expired,
}

func drainKind(kind pb.DrainKind) rules.DrainKind {
	switch kind {
	case pb.DrainKind_DRAIN_KIND_HAND_OVER:
		return rules.HandOver
	case pb.DrainKind_DRAIN_KIND_EVICTION:
		return rules.Eviction
	case pb.DrainKind_DRAIN_KIND_PREEMPTION:
		return rules.Preemption
	}
	return rules.UnknownKind
}

// applyLosses applies the drains too.
func (l *lease) applyLosses(at instant, news *pb.LeaseState) {
	for _, drain := range news.Drains {
		l.core.Drain(at, drain.RequestId, drain.FencingToken, drainKind(drain.Kind))
	}
	losses := make([]rules.Loss, len(news.Losses))
	for i, loss := range news.Losses {
		losses[i] = rules.Loss{ID: loss.RequestId, Token: loss.FencingToken, Cause: causes[loss.Cause]}
	}
	l.core.News(at, news.LossCount, news.Index, losses)
}

// watchLosses lets a holder learn of its loss before the next renewal.
func (l *lease) watchLosses(ctx context.Context) {
	p := plan{Retry: rules.Retry{Patience: streamPatience}, lease: l, isStubborn: true}
	_ = l.c.call(ctx, p, func(a *attempt) error {
		l.c.mu.lock(true)
		request := &pb.WatchLeaseRequest{LeaseId: l.id, KnownLosses: l.core.KnownLosses}
		l.c.mu.Unlock()
		stream, err := a.latches().WatchLease(a.ctx, request)
		for err == nil {
			var news *pb.LeaseState
			if news, err = receive[pb.LeaseState](a, stream); err == nil {
				a.establish(streamPatience)
				l.stepFirst(func(at instant) {
					if l.applyLosses(at, news); news.State == pb.SessionState_SESSION_STATE_LOST {
						l.core.Finish(at)
					}
				})
			}
		}
		return err
	})
}
