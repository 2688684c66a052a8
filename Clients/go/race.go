package latchd

import (
	"context"
	"sync"
	"time"

	"example.com/latchd/internal/rules"
)

// A race finds the path for the renewals of a lease. The rules say when a try is due, and the race says
// where it goes. Its methods need c.mu, except run.
type race struct {
	*lease
	// carrier is the stream of the last winner, which takes the first try. It is nil after it has broken.
	carrier *beatStream
	// streams has all that have not ended or lost.
	streams map[*beatStream]struct{}
	// tried has the nodes of the running race. lastTry numbers the tries of all races.
	tried   map[*node]trial
	lastTry uint64
	// isTurnedAway is set if a proxy may have refused a new stream since the last try.
	isTurnedAway bool
	// yieldsUntil ends the wait for a turn.
	yieldsUntil instant
	// changed wakes run.
	changed chan struct{}
}

// A trial has the tries of a race at one node.
type trial struct {
	count    int
	firstTry uint64
	lastAt   instant
	// shared is the last connection that was not made for a race.
	shared *connection
}

func newRace(l *lease) *race {
	r := &race{lease: l, streams: map[*beatStream]struct{}{}, tried: map[*node]trial{}, changed: make(chan struct{}, 1)}
	// The stream opens at once, because a crowd of waiters may fill a proxy before the first renewal.
	r.carrier = r.openStream(l.c.cluster.best())
	return r
}

// run sends each try when it is due.
func (r *race) run(ctx context.Context) {
	for ctx.Err() == nil {
		var pause time.Duration
		r.stepFirst(func(at instant) {
			if pause = r.nextTry() - at; pause <= 0 && r.over == nil && r.takeTurn(at) {
				r.try(at)
			}
		})
		// Timers may stand still while the machine sleeps.
		timer := time.NewTimer(least(pause, time.Second))
		select {
		case <-timer.C:
		case <-r.changed:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// turns is shared by all clients of the process.
var turns struct {
	sync.Mutex
	rules.Turns
}

func (r *race) nextTry() instant { return rules.Most(r.core.RenewAt(), r.yieldsUntil) }

// takeTurn reports whether a try may be sent now. The first one of a race never waits.
func (r *race) takeTurn(at instant) bool {
	if len(r.tried) == 0 {
		return true
	}
	turns.Lock()
	defer turns.Unlock()
	wait := turns.Take(at, r.core.RenewAt(), r.nextTry(), r.core.TTL)
	r.yieldsUntil = at + time.Duration(float64(wait)*(1+dice()))
	return wait == 0
}

func (r *race) try(at instant) {
	r.c.refresh()
	r.lastTry++
	r.core.Beat(at, r.lastTry)
	s := r.carrier
	// A full proxy still serves the stream that it has.
	if s == nil || s.isBusy || len(r.tried) > 0 && !r.isTurnedAway {
		s = r.openStream(r.leastTried())
	}
	if r.isTurnedAway = false; s == nil {
		r.core.Renewed(at, r.lastTry, at, rules.Failed, 0)
		return
	}
	t := r.tried[s.node]
	if t.count == 0 {
		t.firstTry = r.lastTry
	}
	if !s.conn.isRetired {
		t.shared = s.conn
	}
	t.count, t.lastAt = t.count+1, now()
	r.tried[s.node] = t
	s.send(r.newBeat(r.lastTry, at), least(r.core.TTL, streamPatience))
}

func (r *race) leastTried() *node {
	best := r.c.cluster.nodes[0]
	for _, n := range r.c.cluster.nodes {
		if more := r.tried[n].count - r.tried[best].count; more < 0 || more == 0 && n.failedAt < best.failedAt {
			best = n
		}
	}
	return best
}

func (r *race) awaits(n *node) bool {
	for s := range r.streams {
		if s.node == n && s.isBusy {
			return true
		}
	}
	return false
}

// connect takes a connection that this race has not tried, unless a member has answered or refused
// there. The leases of a client share the new ones.
func (r *race) connect(n *node) (*connection, error) {
	t, open := r.tried[n], n.first(ownLane)
	if t.count == 0 || n.isDirect && !r.awaits(n) || open != nil && open != t.shared && open.readyAt != 0 {
		return r.c.connect(n, ownLane)
	}
	return r.c.connectAnew(n, t.lastAt)
}

// openStream returns nil if gRPC refuses the address.
func (r *race) openStream(n *node) *beatStream {
	conn, err := r.connect(n)
	if err != nil {
		return nil
	}
	s := r.newBeatStream(n, conn)
	r.streams[s] = struct{}{}
	go r.carry(s)
	return s
}

// conclude applies the result of a try.
func (r *race) conclude(at instant, s *beatStream, b beat, result rules.Renewal, valid time.Duration) {
	s.isBusy = false
	if r.core.Renewed(at, b.request.Sequence, b.sentAt, result, valid) {
		r.c.roundTrip = at - b.sentAt
		r.follow(s, b.request.Sequence)
	} else if result == rules.Failed || s != r.carrier {
		r.isTurnedAway = result == rules.Failed && s.isOpen && !s.node.isDirect
		if result == rules.Alive && s.node.isDirect && s.node.first(ownLane) == nil {
			// A member that was only slow needs no new handshake.
			s.node.adopt(s.conn)
		}
		r.dismiss(s)
	}
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// dismiss gives a stream no further try.
func (r *race) dismiss(s *beatStream) {
	if _, isIn := r.streams[s]; isIn {
		delete(r.streams, s)
		close(s.beats)
	}
	if s == r.carrier {
		r.carrier = nil
	}
}

// follow ends the race, and moves the calls from the paths that the winner has overtaken. They would
// notice a dead node much later. A node that is only slow wins with the first try, and keeps its calls.
func (r *race) follow(winner *beatStream, try uint64) {
	for s := range r.streams {
		if s != winner {
			// The answer to a try that was sent still moves the deadline.
			if s.isOvertaken = true; !s.isOpen {
				s.cancel()
			}
			r.dismiss(s)
		}
	}
	left := map[*node]bool{}
	for n, t := range r.tried {
		if t.firstTry < try {
			left[n] = true
			n.retireAll()
			r.c.cluster.demote(n)
		}
	}
	winner.node.adopt(winner.conn)
	r.carrier, r.tried, r.yieldsUntil = winner, map[*node]trial{}, 0
	if len(left) == 0 {
		return
	}
	r.c.cluster.promote(winner.node)
	for a := range r.attempts {
		if left[a.node] && a.conn != winner.conn && !a.isOvertaken {
			a.isOvertaken = true
			// A cancellation calls the context of the program.
			go a.cancel()
		}
	}
}
