package latchd

import (
	"context"
	"time"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

// A lease drives the rules of one lease. At cluster version 1 it stands for the session of one
// participant. Its methods need c.mu, unless they take an input, a context or an attempt.
type lease struct {
	c    *Client
	core *rules.Lease
	id   uint64
	era  int
	// session is nil for a real lease.
	session *pb.Session
	// ctx ends when the client stops renewing.
	ctx  context.Context
	stop context.CancelFunc
	// over says why the lease has ended.
	over *Error
	// timer applies the passing of time at wakeAt.
	timer    *time.Timer
	wakeAt   instant
	attempts map[*attempt]struct{}
	ticket   ticket
}

// A pool has the lease for the new participants of one TTL.
type pool struct {
	lease *lease
	err   error
	// done is closed when GrantLease has ended.
	done chan struct{}
}

func (p *pool) ready() *lease {
	if p == nil {
		return nil
	}
	return p.lease
}

// admit gives a participant its place under a lease, or under a session if there are no leases.
func (c *Client) admit(ctx context.Context, p *place) error {
	began := now()
	var awaited *pool
	for {
		c.mu.Lock()
		current := c.pools[p.ttl]
		if c.isClosed {
			c.mu.Unlock()
			return errClosed()
		}
		// A caller that has waited for a lease takes it, because another would be no better.
		if l := current.ready(); l != nil && (l.core.Admits(now()) || current == awaited && l.core.HasRoom()) {
			l.add(p)
			c.mu.Unlock()
			return nil
		}
		if !p.needsLease() && time.Now().Before(c.sessionsUntil) {
			c.mu.Unlock()
			return c.openSession(ctx, p)
		}
		isOwn := current == nil || current.lease != nil
		if isOwn {
			current = &pool{done: make(chan struct{})}
			c.pools[p.ttl] = current
			go c.grantLease(current, p.ttl)
		}
		c.mu.Unlock()

		select {
		case <-current.done:
		case <-c.closed:
			return errClosed()
		case <-ctx.Done():
			return interrupted(ctx.Err(), failures{{"", passing(ErrUnavailable, "", "no lease was granted")}}, began)
		}
		isOlder := !isOwn && awaited == nil
		awaited = current
		failure, _ := current.err.(*Error)
		switch {
		case current.err == nil:
		case failure != nil && refusesLeases(failure) && !p.needsLease():
		case failure != nil && failure.Reason == "upgrade-needed" && p.hasMode():
			return errNoModes()
		case failure != nil && failure.passing && !isOwn && now()-began < c.timeout/2:
			// The call of another participant had used up most of its time before this one came.
		case failure != nil && failure.Kind == ErrMixedClusters && isOlder:
			// The mixture may have ended before this participant came.
		case c.ctx.Err() != nil:
			return errClosed()
		default:
			return current.err
		}
	}
}

// refusesLeases reports whether a session is worth a try. Its denial names the latch and the remedy.
func refusesLeases(err *Error) bool { return err.Reason == "upgrade-needed" || err.Reason == "denied" }

// grantLease serves all participants that wait for the pool. If an answer is lost, that lease holds
// nothing, and it expires.
func (c *Client) grantLease(into *pool, ttl time.Duration) {
	defer close(into.done)
	plan := c.newPlan()
	plan.lane, plan.gate = ownLane, nil
	err := c.call(c.ctx, plan, func(a *attempt) error {
		response, err := write(a, func() (*pb.GrantLeaseResponse, error) {
			return a.latches().GrantLease(a.ctx, &pb.GrantLeaseRequest{TtlMs: milliseconds(ttl)}, a.withTrailer())
		})
		if err != nil && a.judge(err).Reason == "unimplemented" {
			return newError(ErrRefused, "upgrade-needed", "slots and intervals need level 2; upgrade the cluster")
		}
		if err != nil {
			return err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		into.lease, err = c.startLease(a, &lease{id: response.LeaseId}, ttl, response.ValidForMs, a.sentAt)
		if err == nil {
			into.lease.ticket.register(response.Ticket)
		}
		return err
	})
	if err == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	into.err = err
	delete(c.pools, ttl)
	if failure, ok := err.(*Error); ok && refusesLeases(failure) {
		// The upgrade may be finished by then.
		c.sessionsUntil = time.Now().Add(5 * time.Second)
	}
}

func (c *Client) openSession(ctx context.Context, p *place) error {
	return c.call(ctx, c.newPlan(), func(a *attempt) error {
		sentAt := now()
		response, err := a.latches().OpenSession(
			a.ctx, &pb.OpenSessionRequest{Latch: p.latch, TtlMs: milliseconds(p.ttl)}, a.withTrailer())
		if err != nil {
			return err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		l := &lease{id: response.Session.GetId(), session: response.Session}
		if _, err = c.startLease(a, l, p.ttl, response.Life.GetValidForMs(), sentAt); err == nil {
			l.add(p)
		}
		return err
	})
}

// startLease begins to renew what a node has granted in the attempt. It needs c.mu.
func (c *Client) startLease(a *attempt, l *lease, ttl time.Duration, validForMs uint64, sentAt instant) (*lease, error) {
	switch {
	case c.isClosed:
		return nil, errClosed()
	case l.id == 0 || validForMs == 0:
		return nil, passing(ErrUnavailable, "", "the node answered without a lease")
	case a.era != c.cluster.era:
		return nil, passing(ErrUnavailable, "", "the cluster was restored meanwhile")
	}
	l.c, l.era, l.attempts = c, a.era, map[*attempt]struct{}{}
	l.ctx, l.stop = context.WithCancel(c.ctx)
	if l.session == nil {
		l.core = rules.NewLease(now(), ttl, sentAt, duration(validForMs))
		go l.watchLosses(l.ctx)
	} else {
		l.core = rules.NewSession(now(), ttl, sentAt, duration(validForMs))
	}
	c.leases[l] = struct{}{}
	c.hadLease.Store(true)
	l.timer = time.AfterFunc(0, func() { l.stepFirst(l.tick) })
	go newRace(l).run(l.ctx)
	return l, nil
}

func (l *lease) add(p *place) {
	p.lease, p.member = l, l.core.JoinGroup(now(), p.until, 1+len(p.also), p)
	p.member.HasInterval = p.minInterval > 0
	p.member.KeepsGrant, p.member.IsElection, p.member.IsBlock = p.keepsGrant(), p.isElection, p.isBlock
	l.settle()
}

// step gives the rules an input, and does what follows from it.
func (l *lease) step(input func(at instant)) { l.apply(false, input) }

// stepFirst is step for renewals, losses, the timer and the questions of a holder.
func (l *lease) stepFirst(input func(at instant)) { l.apply(true, input) }

func (l *lease) apply(isUrgent bool, input func(at instant)) {
	l.c.mu.lock(isUrgent)
	defer l.c.mu.Unlock()
	input(now())
	l.settle()
}

// settle does what the rules demand after an input.
func (l *lease) settle() {
	c := l.c
	if l.core.IsOver && l.over == nil {
		l.over = errEnded()
		l.ticket.end()
	}
	for _, m := range l.core.Changed() {
		m.Owner.(*place).settle()
	}
	if l.over == nil {
		if at := l.core.WakeAt(); at < l.wakeAt {
			l.wakeAt = at
			l.timer.Reset(at - now())
		}
	} else if l.ctx.Err() == nil {
		if delete(c.leases, l); len(c.leases) == 0 {
			c.roundTrip = 0
		}
		if c.pools[l.core.TTL].ready() == l {
			delete(c.pools, l.core.TTL)
		}
		l.timer.Stop()
		l.stop()
		l.ticket.expire(l.core.TTL)
	}
}

// tick ends the grants in time, without the network. It also ends an idle lease.
func (l *lease) tick(at instant) {
	l.core.Advance(at)
	if l.core.IsSpare(at, len(l.c.leases)) {
		l.end(newError(ErrLost, LostEnded, "the lease was idle"))
		go l.revoke(l.c.ctx)
	}
	if l.over == nil {
		// Timers may stand still while the machine sleeps, so every pause is short.
		l.wakeAt = at + least(l.core.TTL/4, 100*time.Millisecond)
		l.timer.Reset(l.wakeAt - at)
	}
}

// end ends all participants, and stops renewing.
func (l *lease) end(why *Error) {
	if !l.core.IsOver {
		l.over = why
		l.core.Finish(now())
	}
	l.settle()
}

// farewell ends the lease for Close, unless a block runs under it. It returns the calls that free what
// no work can use any more.
func (l *lease) farewell() (calls []func(context.Context)) {
	blocks, unused := l.core.Linger(now())
	areAll := false
	if len(blocks) == 0 {
		l.over = errLostByClose()
		unused, areAll = l.core.Close(now())
	}
	l.settle()
	for _, m := range unused {
		// Only a Release can tell how the work has ended.
		if p := m.Owner.(*place); !areAll || p.isFinished.Load() || p.exitStatus.Load() != nil {
			calls = append(calls, func(ctx context.Context) { _ = p.sendRelease(ctx, l.c.closeTime) })
		}
	}
	if !areAll {
		return calls
	}
	releases := calls
	return []func(context.Context){func(ctx context.Context) {
		half, cancel := context.WithTimeout(ctx, l.c.closeTime/2)
		defer cancel()
		together(half, releases)
		l.revoke(ctx)
	}}
}

// revoke tries for a second. Without an answer the lease expires.
func (l *lease) revoke(ctx context.Context) {
	if l.c.call(ctx, l.newPlan(l.c.releasing, l.c.closeTime), l.sendEnd) == nil {
		l.c.mu.lock(true)
		defer l.c.mu.Unlock()
		l.ticket.end()
	}
}

func (l *lease) sendEnd(a *attempt) (err error) {
	if l.session != nil {
		_, err = a.latches().CloseSession(a.ctx, &pb.CloseSessionRequest{Session: l.session}, a.withTrailer())
	} else {
		_, err = a.latches().RevokeLease(a.ctx, &pb.RevokeLeaseRequest{LeaseId: l.id}, a.withTrailer())
	}
	return err
}

// newPlan is for a release or a confirmation. It has time for at least two nodes.
func (l *lease) newPlan(through gate, timeout time.Duration) plan {
	retry := rules.Retry{Timeout: timeout, Patience: least(l.c.patience, timeout/2)}
	return plan{Retry: retry, gate: through, lease: l}
}
