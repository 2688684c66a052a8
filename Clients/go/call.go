package latchd

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"example.com/latchd/internal/rules"
	pb "example.com/latchd/latchdv1"
)

const (
	// streamPatience is the longest silence of a stream. Nodes send a sign of life every 5 s.
	streamPatience = 12 * time.Second
	// gateWidth limits the calls of one kind that wait for their first answer. The rest of a burst
	// waits in the client, so that no renewal meets it at the node.
	gateWidth = 128
)

// A gate has a value for each call that has passed it.
type gate chan struct{}

// A plan has the limits and the route of a call.
type plan struct {
	rules.Retry
	lane lane
	// isBulky keeps a call off the connection of the renewals at every endpoint.
	isBulky bool
	// gate is nil for the calls that keep a lease.
	gate gate
	// lease is the one whose id the call names, if any.
	lease *lease
	// isNew makes the call wait until the endpoints are known to be of one cluster.
	isNew bool
	// isStubborn repeats the call after a refusal too, because the deadline decides what is lost.
	isStubborn bool
	// onFailure hears of each failure that a call without a timeout outlasts.
	onFailure func(err *Error, retry rules.Retry)
}

// isUrgent is true of renewals and releases. Their gates keep them few.
func (p *plan) isUrgent() bool { return p.gate == nil || p.lane != programLane }

// newPlan is for a call of the program.
func (c *Client) newPlan() plan {
	retry := rules.Retry{Timeout: c.timeout, Patience: c.patience}
	return plan{Retry: retry, lane: programLane, gate: c.asking, isNew: true}
}

// An attempt is one call to one node.
type attempt struct {
	ctx    context.Context
	cancel context.CancelFunc
	conn   *connection
	node   *node
	era    int
	gate   gate
	// watchdog cancels the attempt if the node is silent for too long.
	watchdog *time.Timer
	trailer  metadata.MD
	// isEstablished is set if the node has begun an answer that may take any time.
	isEstablished bool
	// isOvertaken is set if a renewal has won on another path, so that a failure is no news. c.mu guards it.
	isOvertaken bool
	// sentAt is the sending of its newest request. c.mu guards it.
	sentAt instant

	// A write is silent after patience, and then stays in its overlap until longest has passed.
	patience, longest time.Duration
	overlap           *overlap
	outcome           *outcome
	// hasLost is set if an earlier attempt got its answer before this one was late.
	isSilent, hasLost bool
}

func (a *attempt) latches() pb.LatchServiceClient { return pb.NewLatchServiceClient(a.conn) }

// withTrailer is the option for a unary call. The trailer has the reason of a refusal.
func (a *attempt) withTrailer() grpc.CallOption { return grpc.Trailer(&a.trailer) }

// establish lifts the time limit of the call, and gives the node time for its next response.
func (a *attempt) establish(silence time.Duration) {
	a.isEstablished = true
	a.watchdog.Reset(silence)
}

func (a *attempt) leaveGate() {
	if a.gate != nil {
		<-a.gate
		a.gate = nil
	}
}

// receive reads the next response of a stream.
func receive[Response any](a *attempt, stream interface {
	Recv() (*Response, error)
	Trailer() metadata.MD
}) (*Response, error) {
	response, err := stream.Recv()
	if a.outcome == nil {
		// A write leaves the gate in the goroutine of its call.
		a.leaveGate()
	}
	if err != nil && a.ctx.Err() == nil {
		a.trailer = stream.Trailer()
	}
	return response, err
}

func errSilent() *Error { return passing(ErrUnavailable, "", "no answer in time") }

func (a *attempt) judge(err error) *Error {
	if _, isOwn := err.(*Error); a.isSilent || !isOwn && a.ctx.Err() != nil && len(a.trailer) == 0 {
		return errSilent()
	}
	return a.conn.judge(err, a.trailer)
}

// call runs try against one node after the other, until it succeeds or is refused for good.
func (c *Client) call(ctx context.Context, p plan, try func(*attempt) error) error {
	p.Began = now()
	var failed failures
	o := &overlap{c: c, answered: make(chan struct{}, 1)}
	defer o.close()
	for {
		a, err := c.attempt(ctx, &p, o, try)
		if err == nil {
			return nil
		}
		if a != nil && a.isSilent && a.hasLost {
			continue
		}
		if a != nil && a.isEstablished {
			p.Establish(now())
			// A participant with a place goes on in its own cluster, whatever other endpoints say.
			p.isNew, failed = p.isNew && p.lease == nil, nil
		}
		failure, isKnown := err.(*Error)
		if !isKnown {
			return interrupted(err, failed, p.Began)
		}
		if !failure.passing && (!p.isStubborn || a == nil) {
			return failure
		}
		// A survey has asked all nodes. A stream that begins and breaks must not cause a busy loop.
		address, nodes := "", 1
		if a != nil {
			address = a.node.address
		}
		if a != nil && !a.isEstablished {
			c.mu.lock(p.isUrgent())
			nodes = len(c.cluster.nodes)
			c.mu.Unlock()
		}
		failed.note(address, failure)
		pause, goesOn := p.Fail(now(), nodes, dice())
		if !goesOn {
			return failed.summary(p.Timeout)
		}
		if p.Timeout == 0 && p.onFailure != nil {
			p.onFailure(passing(failure.Kind, failure.Reason, "%v", failed), p.Retry)
		}
		if a != nil && a.isOvertaken {
			continue
		}
		if err := c.sleep(ctx, pause); err != nil {
			return interrupted(err, failed, p.Began)
		}
	}
}

// interrupted adds the failures of the nodes to the deadline of the caller, so that an outage does
// not look like a busy latch.
func interrupted(err error, failed failures, began instant) error {
	if err != context.DeadlineExceeded || len(failed) == 0 {
		return err
	}
	summary := *failed.summary(now() - began)
	summary.cause = err
	return &summary
}

// attempt frees its stream even if a callback of the program panics in try.
func (c *Client) attempt(ctx context.Context, p *plan, o *overlap, try func(*attempt) error) (a *attempt, err error) {
	if a = o.winner(); a != nil {
		c.resume(a, p)
	} else {
		if err := c.awaitTurn(ctx, p); err != nil {
			return nil, err
		}
		a = &attempt{gate: p.gate, overlap: o}
		defer a.leaveGate()
		a.ctx, a.cancel = context.WithCancel(ctx)
		if err := c.begin(a, p); err != nil {
			a.cancel()
			return nil, err
		}
	}
	defer func() { err = c.finish(ctx, a, p, err) }()
	return a, try(a)
}

// resume goes back to a node that was only slow.
func (c *Client) resume(a *attempt, p *plan) {
	c.mu.lock(p.isUrgent())
	defer c.mu.Unlock()
	a.isSilent, a.hasLost = false, false
	c.cluster.promote(a.node)
	if p.lease != nil {
		p.lease.attempts[a] = struct{}{}
	}
}

// awaitTurn returns nil when the call has passed its gate.
func (c *Client) awaitTurn(ctx context.Context, p *plan) error {
	err := ctx.Err()
	if err == nil && p.isNew {
		err = c.awaitSurvey(ctx)
	}
	if err != nil || p.gate == nil {
		return err
	}
	select {
	case p.gate <- struct{}{}:
		return nil
	default:
	}
	timer := time.NewTimer(p.Left(now()))
	defer timer.Stop()
	select {
	case p.gate <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return passing(ErrUnavailable, "", "%d earlier calls of this client wait for an answer", gateWidth)
	}
}

// begin chooses the node for an attempt.
func (c *Client) begin(a *attempt, p *plan) (err error) {
	c.mu.lock(p.isUrgent())
	defer c.mu.Unlock()
	c.refresh()
	k := &c.cluster
	switch {
	case c.ctx.Err() != nil || c.isClosed && p.isNew:
		return errClosed()
	case p.isNew && k.objection != nil:
		return k.objection
	case p.lease != nil && p.lease.era != k.era:
		return errRestored()
	}
	a.node, a.era, a.sentAt = k.best(), k.era, now()
	lane := p.lane
	if !p.isBulky && a.node.takesRider() {
		lane = ownLane
	}
	if a.conn, err = c.connect(a.node, lane); err != nil {
		return err
	}
	patience := p.Patience
	if p.lease != nil && p.gate != nil && p.Timeout == 0 {
		// Slow renewals keep the place of a waiter, so its answer may be as slow.
		patience = most(patience, 2*c.roundTrip)
	}
	left := p.Left(now())
	a.patience, a.longest = least(patience, left), least(most(patience, streamPatience), left)
	a.watchdog = time.AfterFunc(a.patience, a.cancel)
	a.ctx = metadata.NewOutgoingContext(a.ctx, k.signature)
	if p.lease != nil {
		p.lease.attempts[a] = struct{}{}
	}
	return nil
}

// finish ends an attempt. It returns nil, an *Error, or the error of ctx.
func (c *Client) finish(ctx context.Context, a *attempt, p *plan, err error) error {
	var failure *Error
	if err != nil {
		failure = a.judge(err)
	}
	if a.isSilent {
		a.overlap.silent = append(a.overlap.silent, a)
	} else {
		a.watchdog.Stop()
		a.cancel()
	}
	if deadline, ok := ctx.Deadline(); err != nil && ok && time.Until(deadline) < time.Millisecond {
		// The node knows this deadline too, and may report it before the context does.
		<-ctx.Done()
	}
	ctxErr := ctx.Err()

	c.mu.lock(p.isUrgent())
	defer c.mu.Unlock()
	if !a.isSilent {
		defer a.node.free(a.conn)
	}
	if p.lease != nil {
		delete(p.lease.attempts, a)
	}
	switch {
	case err == nil:
		return nil
	case ctxErr != nil:
		return ctxErr
	case failure.Reason == "other-cluster":
		c.cluster.doubts++
		c.startSurvey()
	case p.lease != nil && failure.status.EndsLease():
		p.lease.end(failure)
		p.lease.ticket.end()
	}
	if (failure.passing || p.isStubborn) && !a.isOvertaken && !a.hasLost {
		c.blame(a.node, a.conn, a.sentAt, failure)
	}
	return failure
}
