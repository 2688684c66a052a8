package latchd

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	pb "example.com/latchd/latchdv1"
)

const (
	// patience is the time for one answer. After it the client asks the next node.
	patience = 2 * time.Second
	// streamPatience is the longest silence of a stream. Nodes send a sign of life every 5 s.
	streamPatience = 12 * time.Second
)

// A plan has the limits of a call.
type plan struct {
	// lease is the one whose id the call names, if any.
	lease *lease
	// isNew makes the call wait until the endpoints are known to be of one cluster.
	isNew bool
	// timeout limits all attempts together, unless it is zero. patience limits each of them.
	timeout, patience time.Duration
	// longestPause limits the pause after all nodes have failed. Zero: a second.
	longestPause time.Duration
	// isStubborn repeats the call after a refusal too, because the deadline decides what is lost.
	isStubborn bool
	onRetry    func(error)
}

// An attempt is one call to one node.
type attempt struct {
	ctx    context.Context
	cancel context.CancelFunc
	conn   *grpc.ClientConn
	node   *node
	era    int
	// watchdog cancels the attempt if the node is silent for too long.
	watchdog *time.Timer
	trailer  metadata.MD
	// isEstablished is set if the node has begun an answer that may take any time.
	isEstablished bool
}

func (a *attempt) latches() pb.LatchServiceClient { return pb.NewLatchServiceClient(a.conn) }

// withTrailer is the option for a unary call. The trailer has the reason of a refusal.
func (a *attempt) withTrailer() grpc.CallOption { return grpc.Trailer(&a.trailer) }

// establish lifts the time limit of the call, and gives the node time for its next response.
func (a *attempt) establish(silence time.Duration) {
	a.isEstablished = true
	a.watchdog.Reset(silence)
}

// receive reads the next response of a stream.
func receive[Response any](a *attempt, stream interface {
	Recv() (*Response, error)
	Trailer() metadata.MD
}) (*Response, error) {
	response, err := stream.Recv()
	if err != nil && a.ctx.Err() == nil {
		a.trailer = stream.Trailer()
	}
	return response, err
}

func (n *node) judge(err error, trailer metadata.MD) *Error {
	if known, ok := err.(*Error); ok {
		return known
	}
	if trouble := n.handshake.Load(); trouble != nil && len(trailer) == 0 {
		return passing(ErrUnavailable, "certificate", "%s", *trouble)
	}
	return judge(err, trailer)
}

// call runs try against one node after the other, until it succeeds or is refused for good.
func (c *Client) call(ctx context.Context, p plan, try func(*attempt) error) error {
	began := time.Now()
	var failed failures
	for count := 1; ; count++ {
		a, err := c.begin(ctx, &p, began)
		if err == nil {
			err = c.finish(ctx, a, &p, try(a))
		}
		if err == nil {
			return nil
		}
		if a != nil && a.isEstablished {
			// A participant with a place goes on in its own cluster, whatever other endpoints say.
			p.timeout, p.isNew, count, failed = 0, p.isNew && p.lease == nil, 1, nil
		}
		failure, isKnown := err.(*Error)
		if !isKnown {
			return interrupted(err, failed, began)
		}
		if !failure.passing && (!p.isStubborn || a == nil) {
			return failure
		}
		c.mu.Lock()
		nodes := len(c.cluster.nodes)
		c.unlock()
		round := count - 1
		if a != nil {
			failed.note(a.node.address, failure)
			round = (count - 1) / nodes
		} else {
			// A survey has asked all nodes.
			failed = failures{{"", failure}}
		}
		if p.timeout == 0 && count == 1 && p.onRetry != nil {
			p.onRetry(passing(failure.Kind, failure.Reason, "%v", failed))
		}
		var pause time.Duration
		// A stream that begins and breaks at once must not cause a busy loop either.
		if a == nil || a.isEstablished || count%nodes == 0 {
			pause = backoff(round, p.pauseLimit())
		}
		if p.timeout > 0 && time.Since(began)+pause >= p.timeout {
			return failed.summary(time.Since(began))
		}
		if err := c.sleep(ctx, pause); err != nil {
			return interrupted(err, failed, began)
		}
	}
}

func (p *plan) pauseLimit() time.Duration {
	if p.longestPause > 0 {
		return least(p.longestPause, time.Second)
	}
	return time.Second
}

// interrupted adds the failures of the nodes to the deadline of the caller, so that an outage does
// not look like a busy latch.
func interrupted(err error, failed failures, began time.Time) error {
	if err != context.DeadlineExceeded || len(failed) == 0 {
		return err
	}
	summary := *failed.summary(time.Since(began))
	summary.cause = err
	return &summary
}

// begin chooses the node for an attempt.
func (c *Client) begin(ctx context.Context, p *plan, began time.Time) (*attempt, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	a := &attempt{}
	a.ctx, a.cancel = context.WithCancel(ctx)
	c.mu.Lock()
	k := &c.cluster
	if p.isNew && k.isUnsettled() && !c.isClosed {
		s := c.startSurvey()
		c.unlock()
		if err := c.awaitSurvey(ctx, s); err != nil {
			a.cancel()
			return nil, err
		}
		c.mu.Lock()
	}
	defer c.unlock()
	c.refresh()
	var err error
	switch {
	case c.ctx.Err() != nil || c.isClosed && p.isNew:
		err = errClosed()
	case p.lease != nil && p.lease.era != k.era:
		err = errRestored()
	default:
		a.node, a.era = k.best(), k.era
		a.conn, err = c.connect(a.node)
	}
	if err != nil {
		c.cancelSoon(a.cancel)
		return nil, err
	}
	limit := p.patience
	if p.timeout > 0 {
		limit = least(limit, p.timeout-time.Since(began))
	}
	a.watchdog = time.AfterFunc(limit, a.cancel)
	a.ctx = metadata.NewOutgoingContext(a.ctx, k.signature)
	if p.lease != nil {
		p.lease.attempts[a] = struct{}{}
	}
	return a, nil
}

// finish ends an attempt. It returns nil, an *Error, or the error of ctx.
func (c *Client) finish(ctx context.Context, a *attempt, p *plan, err error) error {
	var failure *Error
	if err != nil {
		failure = a.node.judge(err, a.trailer)
		if _, isOwn := err.(*Error); !isOwn && a.ctx.Err() != nil && len(a.trailer) == 0 {
			failure = passing(ErrUnavailable, "", "no answer in time")
		}
	}
	a.watchdog.Stop()
	a.cancel()
	if deadline, ok := ctx.Deadline(); err != nil && ok && time.Until(deadline) < time.Millisecond {
		// The node knows this deadline too, and may report it before the context does.
		<-ctx.Done()
	}
	ctxErr := ctx.Err()

	c.mu.Lock()
	defer c.unlock()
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
	case p.lease != nil && first(a.trailer, "latchd-reason") == "unknown-session":
		p.lease.end(failure)
	}
	if failure.passing || p.isStubborn {
		c.cluster.demote(a.node)
	}
	return failure
}
