package latchd

import "time"

// An overlap keeps the silent attempts of one write open beside the next ones, because slow disks look
// like a dead node. The first answer wins. Only the goroutine of the call uses it.
type overlap struct {
	c *Client
	// silent has the open attempts, oldest first.
	silent []*attempt
	// answered gets a value when any attempt of the call has an answer.
	answered chan struct{}
}

// An outcome is the first result of an attempt. Its fields may be read when done is closed.
type outcome struct {
	done  chan struct{}
	value any
	err   error
	// isAnswer is false for a failure that another attempt may avoid.
	isAnswer bool
}

func (r *outcome) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// write runs send once for an attempt. If that takes too long, it fails and leaves the attempt open.
// After a late answer the call runs its function again with that attempt, and write returns the answer.
func write[Response any](a *attempt, send func() (Response, error)) (response Response, err error) {
	if a.outcome == nil {
		r, answered := &outcome{done: make(chan struct{})}, a.overlap.answered
		a.outcome = r
		a.watchdog.Reset(a.longest)
		go func() {
			r.value, r.err = send()
			r.isAnswer = r.err == nil || !judge(r.err, a.trailer).passing
			if close(r.done); r.isAnswer {
				select {
				case answered <- struct{}{}:
				default:
				}
			}
		}()
		late := time.NewTimer(a.patience)
		defer late.Stop()
		select {
		case <-r.done:
		case <-late.C:
		case <-answered:
			a.hasLost = !r.isDone()
		}
	}
	a.leaveGate()
	if a.isSilent = !a.outcome.isDone(); a.isSilent {
		return response, errSilent()
	}
	if a.outcome.isAnswer {
		a.overlap.close()
		a.overlap.answered = make(chan struct{}, 1)
	}
	return a.outcome.value.(Response), a.outcome.err
}

// winner returns the oldest silent attempt that has an answer now, or nil. It drops those that have failed.
func (o *overlap) winner() (winner *attempt) {
	open := o.silent[:0]
	for _, a := range o.silent {
		switch {
		case winner != nil || !a.outcome.isDone():
			open = append(open, a)
		case a.outcome.isAnswer:
			winner = a
		default:
			o.drop(a)
		}
	}
	o.silent = open
	return winner
}

func (o *overlap) close() {
	for _, a := range o.silent {
		o.drop(a)
	}
	o.silent = nil
}

func (o *overlap) drop(a *attempt) {
	a.watchdog.Stop()
	a.cancel()
	o.c.mu.lock(true)
	defer o.c.mu.Unlock()
	a.node.free(a.conn)
}
