package latchd

import (
	"context"
	"time"

	"google.golang.org/grpc/metadata"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// A beat is one try of a renewal. Its number is the sequence of the request.
type beat struct {
	request *pb.KeepAliveRequest
	sentAt  instant
}

// newBeat needs c.mu.
func (l *lease) newBeat(try uint64, at instant) beat {
	request := &pb.KeepAliveRequest{Sequence: try, Steady: true}
	if l.session != nil {
		request.Sessions = []*pb.Session{l.session}
	} else {
		request.Leases = []*pb.LeaseRenewal{{LeaseId: l.id, KnownLosses: l.core.KnownLosses}}
	}
	return beat{request, at}
}

// A beatStream is a KeepAlive call. It carries one beat at a time, until beats is closed.
type beatStream struct {
	*attempt
	beats chan beat
	// Whether the call has got its connection, and whether a beat has no result yet. c.mu guards them.
	isOpen, isBusy bool
}

// newBeatStream needs c.mu.
func (l *lease) newBeatStream(n *node, conn *connection) *beatStream {
	a := &attempt{node: n, conn: conn, era: l.era}
	a.ctx, a.cancel = context.WithCancel(metadata.NewOutgoingContext(l.ctx, l.c.cluster.signature))
	a.watchdog = time.AfterFunc(rules.Never, a.cancel)
	return &beatStream{attempt: a, beats: make(chan beat, 1)}
}

// send needs c.mu, and does not wait.
func (s *beatStream) send(b beat, patience time.Duration) {
	s.isBusy, s.sentAt = true, b.sentAt
	s.watchdog.Reset(patience)
	s.beats <- b
}

// carry runs a stream to its end.
func (r *race) carry(s *beatStream) {
	_ = r.c.finish(r.ctx, s.attempt, &plan{lease: r.lease, isStubborn: true}, r.exchange(s))
	r.stepFirst(func(at instant) {
		r.dismiss(s)
		for unsent := range s.beats {
			r.conclude(at, s, unsent, rules.Failed, 0)
		}
	})
}

func (r *race) exchange(s *beatStream) error {
	stream, err := s.latches().KeepAlive(s.ctx)
	r.stepFirst(func(instant) { s.isOpen = err == nil })
	for err == nil {
		// A proxy may end an idle stream. That must not look like a failed try.
		var response *pb.KeepAliveResponse
		received := make(chan error, 1)
		go func() {
			var err error
			response, err = receive[pb.KeepAliveResponse](s.attempt, stream)
			received <- err
		}()
		var b beat
		select {
		case b = <-s.beats:
		case err = <-received:
			return err
		}
		if b.request == nil {
			// The node ends the stream now. Proxies and older nodes limit cancellations.
			s.watchdog.Reset(time.Second)
			_ = stream.CloseSend()
			<-received
			return nil
		}
		// If this fails, receive has the reason.
		_ = stream.Send(b.request)
		err = <-received
		s.watchdog.Stop()
		r.stepFirst(func(at instant) {
			result, validForMs := rules.Failed, uint64(0)
			if err == nil && response.Sequence == b.request.Sequence {
				result, validForMs = r.applyBeat(at, response)
			}
			r.conclude(at, s, b, result, duration(validForMs))
		})
	}
	return err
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
		if drain.RemainingMs == 0 {
			if m := l.core.Overdue(drain.RequestId, drain.FencingToken); m != nil {
				m.Owner.(*place).warnOverdue()
			}
		}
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
