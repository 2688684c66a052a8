package latchd

import (
	"context"
	"time"

	pb "example.com/latchd/latchdv1"
)

// lead is the time by which a grant ends before its deadline, because timers fire late.
func (l *lease) lead() time.Duration { return least(l.ttl/20, 250*time.Millisecond) }

// confirm moves the deadline. It counts from the sending of the request, and the servers count from
// a later moment. It is early by a thousandth, because two clocks never run at the same rate.
func (l *lease) confirm(validForMs uint64, sentAt instant) {
	promised := least(duration(validForMs), longestTTL)
	l.deadline = most(l.deadline, sentAt+promised-most(promised/1000, time.Millisecond))
	l.confirmedAt, l.isDoubted, l.isDenied = sentAt, false, false
	close(l.renewed)
	l.renewed = make(chan struct{})
}

func (l *lease) isInDoubt(at instant) bool { return l.isDoubted || at >= l.confirmedAt+l.ttl/5*3 }

// advance applies the passing of time to all grants. It returns the next moment at which one ends.
func (l *lease) advance(at instant) instant {
	next := l.deadline - l.lead()
	if !l.isTroubled && !l.isInDoubt(at) && at < next {
		return next
	}
	l.isTroubled = false
	for _, p := range l.places {
		if g := p.grant; g != nil && g.advance(at) {
			l.isTroubled = l.isTroubled || g.isInJeopardy
			next = least(next, g.deadline()-l.lead())
		}
	}
	return next
}

// watchTime ends the grants in time, without the network. It also ends an idle lease.
func (l *lease) watchTime(ctx context.Context) {
	c := l.c
	idleTime := least(most(3*l.ttl, time.Second), 30*time.Second)
	for {
		// Timers may stand still while the machine sleeps, so every pause is short.
		pause := least(l.ttl/4, 100*time.Millisecond)
		c.mu.Lock()
		at := now()
		if next := l.advance(at); next > at {
			pause = least(pause, next-at)
		}
		idle := time.Since(l.lastUse)
		isSpare := len(l.places) == 0 && l.over == nil &&
			(idle > idleTime || idle > 100*time.Millisecond && len(c.leases) > sparedLeases)
		if isSpare {
			l.end(newError(ErrLost, LostEnded, "the lease was idle"))
		}
		c.unlock()
		if isSpare {
			l.revoke(c.ctx)
		}
		if c.sleep(ctx, pause) != nil {
			return
		}
	}
}

// renew sends a beat every third of the TTL, so that two may be lost. A node has a fifth of the TTL
// for its answer, so that all of three nodes can be asked before the deadline.
func (l *lease) renew(ctx context.Context) {
	c := l.c
	p := plan{lease: l, patience: least(l.ttl/5, patience), longestPause: l.ttl / 10, isStubborn: true}
	_ = c.call(ctx, p, func(a *attempt) error {
		err := l.sendBeats(a, p.patience)
		// The pauses between gRPC's attempts to connect would outlast a short TTL.
		a.conn.ResetConnectBackoff()
		c.mu.Lock()
		defer c.unlock()
		if l.over != nil {
			return nil
		}
		// The other calls of the lease would notice a frozen node much later.
		c.cluster.demote(a.node)
		for other := range l.attempts {
			if other.node == a.node && other != a {
				c.cancelSoon(other.cancel)
			}
		}
		return err
	})
}

func (l *lease) sendBeats(a *attempt, patience time.Duration) error {
	c := l.c
	stream, err := a.latches().KeepAlive(a.ctx)
	if err != nil {
		return err
	}
	for sequence := uint64(1); ; sequence++ {
		c.mu.Lock()
		pause := l.confirmedAt + l.ttl/3 - now()
		c.unlock()
		a.watchdog.Stop()
		if err := c.sleep(a.ctx, pause); err != nil {
			return err
		}
		request := &pb.KeepAliveRequest{Sequence: sequence}
		c.mu.Lock()
		if l.session != nil {
			request.Sessions = []*pb.Session{l.session}
		} else {
			request.Leases = []*pb.LeaseRenewal{{LeaseId: l.id, KnownLosses: l.knownLosses}}
		}
		c.refresh()
		c.unlock()

		a.watchdog.Reset(patience)
		sentAt := now()
		// If this fails, receive has the reason.
		_ = stream.Send(request)
		response, err := receive[pb.KeepAliveResponse](a, stream)
		if err != nil {
			return err
		}
		c.mu.Lock()
		isRenewed := response.Sequence == sequence && l.applyBeat(response, sentAt)
		c.unlock()
		if !isRenewed {
			return passing(ErrUnavailable, "", "the node could not renew")
		}
		a.isEstablished = true
	}
}

// applyBeat reports whether the answer is a renewal.
func (l *lease) applyBeat(response *pb.KeepAliveResponse, sentAt instant) bool {
	// Time and losses come first: a renewal must not move the deadline of a grant that is over.
	l.advance(now())
	state, validForMs := pb.SessionState_SESSION_STATE_JEOPARDY, uint64(0)
	switch {
	case len(response.Leases) == 1 && response.Leases[0].LeaseId == l.id:
		news := response.Leases[0]
		l.applyLosses(news)
		state, validForMs = news.State, news.ValidForMs
	case len(response.Sessions) == 1 && response.Sessions[0].SessionId == l.id:
		life := response.Sessions[0]
		l.applyToken(life)
		state, validForMs, l.isDenied = life.State, life.ValidForMs, l.isDenied || life.Denied
	case now() >= l.deadline:
		// A release without leases leaves them out, and never reports their end.
		state = pb.SessionState_SESSION_STATE_LOST
	}
	switch state {
	case pb.SessionState_SESSION_STATE_ALIVE:
		l.confirm(validForMs, sentAt)
	case pb.SessionState_SESSION_STATE_LOST:
		l.end(errEnded())
	default:
		l.isDoubted = true
	}
	l.advance(now())
	return state == pb.SessionState_SESSION_STATE_ALIVE
}

func errEnded() *Error { return newError(ErrLost, LostEnded, "the lease has ended on the servers") }

// applyToken applies the token that the beat of a session shows. The Join stream may be silent.
func (l *lease) applyToken(life *pb.SessionLife) {
	if life.State != pb.SessionState_SESSION_STATE_ALIVE || life.Index == 0 {
		return
	}
	for _, p := range l.places {
		if p.token != 0 && life.Index >= p.index && life.FencingToken != p.token {
			p.lose(life.Cause)
		} else if life.FencingToken == 0 && life.Index > p.staleIndex {
			p.staleIndex = life.Index
		}
	}
}

// applyLosses applies each loss once, although beats and the WatchLease stream both report it.
func (l *lease) applyLosses(news *pb.LeaseState) {
	if news.LossCount <= l.knownLosses {
		return
	}
	losses, fresh := news.Losses, news.LossCount-l.knownLosses
	if fresh < uint64(len(losses)) {
		losses = losses[uint64(len(losses))-fresh:]
	}
	for _, loss := range losses {
		switch p := l.places[loss.RequestId]; {
		case p == nil:
		case loss.Cause == pb.Cause_CAUSE_EXPIRED:
			p.suspect(newError(ErrLost, LostDenied, "the right to hold the latch was withdrawn"))
		default:
			p.lose(loss.Cause)
		}
	}
	if fresh > uint64(len(losses)) {
		for _, p := range l.places {
			p.staleIndex = news.Index
			if p.token != 0 && p.index <= news.Index {
				p.suspect(newError(ErrLost, LostOther, "more grants were lost than the servers can list"))
			}
		}
	}
	l.knownLosses = news.LossCount
}

// watchLosses lets a holder learn of its loss before the next renewal.
func (l *lease) watchLosses(ctx context.Context) {
	c := l.c
	_ = c.call(ctx, plan{lease: l, patience: streamPatience, isStubborn: true}, func(a *attempt) error {
		c.mu.Lock()
		request := &pb.WatchLeaseRequest{LeaseId: l.id, KnownLosses: l.knownLosses}
		c.unlock()
		stream, err := a.latches().WatchLease(a.ctx, request)
		for err == nil {
			var news *pb.LeaseState
			if news, err = receive[pb.LeaseState](a, stream); err == nil {
				a.establish(streamPatience)
				c.mu.Lock()
				l.applyLosses(news)
				if news.State == pb.SessionState_SESSION_STATE_LOST {
					l.end(errEnded())
				}
				c.unlock()
			}
		}
		return err
	})
}
