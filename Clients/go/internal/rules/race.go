package rules

import "time"

const (
	// fullCredit is the number of quick tries that a lease can save up. Each won race earns one, so a
	// cluster that stays slow gets few. A renewal that needs only one try restores all.
	fullCredit int = 32
	// No renewal is late before this time.
	shortestWait time.Duration = 20 * time.Millisecond
)

// A race decides when a renewal without an answer gets a further try. The first confirmation ends it.
type race struct {
	ttl, roundTrip time.Duration
	credit, tries  int
	// last is the sending of the newest try. open has that of each try without an answer.
	last Instant
	open map[uint64]Instant
}

func newRace(ttl time.Duration) race {
	return race{ttl: ttl, credit: fullCredit, open: map[uint64]Instant{}}
}

func (r *race) sent(try uint64, at Instant) {
	if len(r.open) > 0 && r.credit > 0 {
		r.credit--
	}
	r.tries++
	r.open[try], r.last = at, at
}

func (r *race) failed(try uint64) { delete(r.open, try) }

// confirmed reports whether the try wins. One of an earlier race does not.
func (r *race) confirmed(try uint64, at Instant) bool {
	sent, isOpen := r.open[try]
	if !isOpen {
		return false
	}
	if r.tries == 1 {
		r.credit = fullCredit
	} else if r.credit < fullCredit {
		r.credit++
	}
	took := at - sent
	r.roundTrip, r.tries, r.open = Most(took, (r.roundTrip+took)/2), 0, map[uint64]Instant{}
	return true
}

// due returns the time of the next try of a running race. The tries get denser towards the end of the
// grants, so a cluster that is only slow sees few.
func (r *race) due(end Instant) Instant {
	longest := Most(Least(r.ttl/5, Patience), shortestWait)
	// A healthy node may hold a renewal for a thirtieth of the TTL, so that several share a log entry.
	late := Least(Most(Most(2*r.roundTrip, Least(r.ttl/20, time.Second)), shortestWait), longest)
	gap := longest
	switch {
	case r.tries == 1 && len(r.open) == 0:
		gap = 0
	case r.tries == 1:
		gap = late
	case r.credit > 0 && r.last < end:
		gap = Least(Most((end-r.last)/5, r.ttl/100), longest)
	}
	if len(r.open) == 0 {
		gap = Least(gap, late)
	}
	return r.last + gap
}

// Turns spaces out the further tries of one process, by the lag of its timers. A starved process would
// otherwise only make handshakes, and read its answers too late.
type Turns struct{ next Instant }

// Take returns 0 if a try may be sent, and else the time to wait. The try was first due at due, and its
// last timer was set for planned.
func (t *Turns) Take(at, due, planned Instant, ttl time.Duration) time.Duration {
	longest := Least(ttl/100, 100*time.Millisecond)
	if at < t.next {
		// The wait grows with the lag, because many short ones would be work too.
		return Least(at-due, 5*longest)
	}
	t.next = at + Least(4*(at-planned), longest)
	return 0
}
