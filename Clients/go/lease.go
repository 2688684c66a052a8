package latchd

import (
	"context"
	"time"

	pb "example.com/latchd/latchdv1"
)

const (
	// leaseCapacity limits the participants of a lease. Its end frees them all in one log entry.
	leaseCapacity = 50_000
	// An idle lease is kept for later use only while the client has at most this many.
	sparedLeases = 16
)

// A lease keeps its participants alive on the servers. On a cluster of level 1 it stands for the
// session of one participant. Its methods need c.mu, unless they take a context.
type lease struct {
	c   *Client
	id  uint64
	era int
	// session is nil for a real lease.
	session *pb.Session
	ttl     time.Duration
	// ctx ends when the client stops renewing.
	ctx  context.Context
	stop context.CancelFunc

	// The lease certainly lives until deadline. confirmedAt is the moment at which the newest
	// acknowledged request was sent.
	deadline, confirmedAt instant
	// Whether a node could not renew since then, and whether the reason was a missing right.
	isDoubted, isDenied bool
	// isTroubled is set while a grant may be in jeopardy.
	isTroubled bool
	// renewed is closed and replaced at each renewal.
	renewed chan struct{}
	// over says why the lease has ended.
	over *Error

	// places has the participants that the servers may know, by request id.
	places                     map[uint64]*place
	lastRequestID, knownLosses uint64
	lastUse                    time.Time
	attempts                   map[*attempt]struct{}
}

// A pool has the lease for the new participants of one TTL.
type pool struct {
	lease *lease
	err   error
	// done is closed when GrantLease has ended.
	done chan struct{}
}

// admit gives a participant its place under a lease, or under a session if there are no leases.
func (c *Client) admit(ctx context.Context, p *place) error {
	began := time.Now()
	var awaited *pool
	for {
		c.mu.Lock()
		current := c.pools[p.ttl]
		if c.isClosed {
			c.unlock()
			return errClosed()
		}
		// A caller that has waited for a lease takes it, because another would be no better.
		if current != nil && current.lease != nil && current.lease.admits(current == awaited) {
			current.lease.add(p)
			c.unlock()
			return nil
		}
		if !p.needsLease() && time.Now().Before(c.sessionsUntil) {
			c.unlock()
			return c.openSession(ctx, p)
		}
		isOwn := current == nil || current.lease != nil
		if isOwn {
			current = &pool{done: make(chan struct{})}
			c.pools[p.ttl] = current
			go c.grantLease(current, p.ttl)
		}
		c.unlock()

		select {
		case <-current.done:
		case <-ctx.Done():
			return interrupted(ctx.Err(), failures{{"", passing(ErrUnavailable, "", "no lease was granted")}}, began)
		}
		awaited = current
		failure, _ := current.err.(*Error)
		switch {
		case current.err == nil:
		case failure != nil && refusesLeases(failure) && !p.needsLease():
		case failure != nil && failure.passing && !isOwn && time.Since(began) < c.timeout/2:
			// The call of another participant had used up most of its time before this one came.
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
	err := c.call(c.ctx, c.newPlan(), func(a *attempt) error {
		sentAt := now()
		response, err := a.latches().GrantLease(a.ctx, &pb.GrantLeaseRequest{TtlMs: milliseconds(ttl)}, a.withTrailer())
		if err != nil && judge(err, a.trailer).Reason == "unimplemented" {
			return newError(ErrRefused, "upgrade-needed", "slots and intervals need level 2; upgrade the cluster")
		}
		if err != nil {
			return err
		}
		c.mu.Lock()
		defer c.unlock()
		into.lease, err = c.startLease(a, &lease{id: response.LeaseId, ttl: ttl}, response.ValidForMs, sentAt)
		return err
	})
	if err == nil {
		return
	}
	c.mu.Lock()
	defer c.unlock()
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
		defer c.unlock()
		l := &lease{id: response.Session.GetId(), session: response.Session, ttl: p.ttl}
		if _, err = c.startLease(a, l, response.Life.GetValidForMs(), sentAt); err == nil {
			l.add(p)
		}
		return err
	})
}

func (c *Client) newPlan() plan { return plan{isNew: true, timeout: c.timeout, patience: patience} }

// startLease begins to renew what a node has granted in the attempt. It needs c.mu.
func (c *Client) startLease(a *attempt, l *lease, validForMs uint64, sentAt instant) (*lease, error) {
	switch {
	case c.isClosed:
		return nil, errClosed()
	case l.id == 0 || validForMs == 0:
		return nil, passing(ErrUnavailable, "", "the node answered without a lease")
	case a.era != c.cluster.era:
		return nil, passing(ErrUnavailable, "", "the cluster was restored meanwhile")
	}
	l.c, l.era, l.lastUse = c, a.era, time.Now()
	l.places, l.attempts, l.renewed = map[uint64]*place{}, map[*attempt]struct{}{}, make(chan struct{})
	l.ctx, l.stop = context.WithCancel(c.ctx)
	l.confirm(validForMs, sentAt)
	c.leases[l] = struct{}{}
	go l.renew(l.ctx)
	go l.watchTime(l.ctx)
	if l.session == nil {
		go l.watchLosses(l.ctx)
	}
	return l, nil
}

// admits is false if a renewal is late, because a grant would then begin with little time.
func (l *lease) admits(evenIfLate bool) bool {
	return l.over == nil && len(l.places) < leaseCapacity && (evenIfLate || now() < l.confirmedAt+l.ttl/3*5/4)
}

func (l *lease) add(p *place) {
	l.lastRequestID++
	p.lease, p.id = l, l.lastRequestID
	l.places[p.id] = p
}

// forget removes a participant that the servers no longer have.
func (l *lease) forget(p *place) {
	delete(l.places, p.id)
	l.lastUse = time.Now()
	if l.session != nil {
		l.end(p.over)
	}
}

// end ends all participants, and stops renewing.
func (l *lease) end(why *Error) {
	if l.over != nil {
		return
	}
	l.over = why
	l.advance(now())
	for _, p := range l.places {
		p.end(why)
	}
	delete(l.c.leases, l)
	if current := l.c.pools[l.ttl]; current != nil && current.lease == l {
		delete(l.c.pools, l.ttl)
	}
	l.c.cancelSoon(l.stop)
}

// farewell ends the lease for Close. It returns the calls that free what no work can use any more.
func (l *lease) farewell() (calls []func(context.Context)) {
	isInUse := false
	for _, p := range l.places {
		if p.grant != nil && !p.isReleased {
			isInUse = true
		} else {
			p := p
			calls = append(calls, func(ctx context.Context) { _ = p.sendRelease(ctx, time.Second) })
		}
	}
	l.end(newError(ErrLost, LostReleased, "the client is closed"))
	if isInUse || l.session != nil {
		return calls
	}
	return []func(context.Context){l.revoke}
}

// revoke tries for a second. Without an answer the lease expires.
func (l *lease) revoke(ctx context.Context) {
	_ = l.c.call(ctx, l.planToLeave(time.Second), func(a *attempt) error {
		_, err := a.latches().RevokeLease(a.ctx, &pb.RevokeLeaseRequest{LeaseId: l.id}, a.withTrailer())
		return err
	})
}

// planToLeave has time for at least two nodes.
func (l *lease) planToLeave(timeout time.Duration) plan {
	return plan{lease: l, timeout: timeout, patience: least(patience, timeout/2)}
}
