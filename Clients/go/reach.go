package latchd

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	pb "example.com/latchd/latchdv1"
)

// askAgain is the time after which a silent endpoint gets a further question.
const askAgain time.Duration = time.Second

// A reply is the result of one Status call.
type reply struct {
	status *pb.StatusResponse
	err    *Error
}

// reach asks a node for its status. While no node answers and no renewal looks for a path, it asks
// again on new connections. It returns the first answer, or the failure of the first question.
func (c *Client) reach(s *survey, n *node) reply {
	ctx, cancel := context.WithTimeout(c.ctx, least(c.patience, c.timeout))
	defer cancel()
	deadline, _ := ctx.Deadline()
	replies := make(chan reply, 1)
	isDecided := false
	question := func(conn *connection, isFirst bool) {
		var trailer metadata.MD
		asked := now()
		status, err := pb.NewClusterClient(conn).Status(ctx, &pb.StatusRequest{}, grpc.Trailer(&trailer))
		c.mu.Lock()
		defer c.mu.Unlock()
		defer n.free(conn)
		if isDecided || err != nil && !isFirst {
			return
		}
		r := reply{status: status}
		if isDecided = true; err != nil {
			r.err = conn.judge(err, trailer)
			c.blame(n, conn, asked, r.err)
		} else if s.isAnswered = true; len(c.leases) == 0 {
			if !isFirst {
				n.retireAll()
			}
			n.adopt(conn)
		}
		replies <- r
	}
	for isFirst := true; ; isFirst = false {
		var conn *connection
		var err error
		c.mu.Lock()
		switch {
		case c.ctx.Err() != nil:
			err = errClosed()
		case isFirst:
			conn, err = c.connect(n, ownLane)
		case !s.isAnswered && len(c.leases) == 0 && time.Until(deadline) > 0:
			conn, err = c.connectAnew(n, now())
		}
		c.mu.Unlock()
		if err != nil {
			return reply{err: err.(*Error)}
		}
		if conn != nil {
			go question(conn, isFirst)
		}
		select {
		case r := <-replies:
			return r
		case <-time.After(askAgain):
		}
	}
}
