// Package rules has the rules of a lease, its grants, their deadlines, and repeated calls. It has
// no I/O, lock, goroutine, clock or randomness: time and dice are arguments.
//
// Each input applies the passing of time first, so that a late answer undoes no loss. The libraries
// for Swift and Python have the same rules, and all play Tests/System/clients/histories.
package rules

import (
	"container/heap"
	"time"
)

// An Instant is a reading of a clock that never goes back.
type Instant = time.Duration

const (
	// Never is later than any reading of a clock, and far from an overflow.
	Never Instant = 1 << 62
	// Patience is the longest time that one node has for an answer.
	Patience = 2 * time.Second
	// capacity limits the members of a lease, because its end frees them all in one log entry.
	capacity = 50_000
	// An idle lease is kept for later use only while the client has at most this many.
	sparedLeases = 16
)

// A Lease keeps its members alive in the cluster. The driver only reads its fields.
type Lease struct {
	TTL time.Duration
	// Period is the time between two renewals. Only tests change it.
	Period time.Duration
	IsOver bool
	// KnownLosses counts the losses that were applied.
	KnownLosses uint64

	// The lease certainly lives until deadline, because of a request that was sent at confirmed.
	deadline, confirmed Instant
	race                race
	// Whether a node could not renew since confirmed, and whether the reason was a missing right.
	isDoubted, isDenied bool
	// Whether the members were told of jeopardy, and of the deadline.
	isInJeopardy, hasLapsed bool
	// A grant that was reported up to this log index may be over.
	staleIndex uint64
	// The cluster ends a wait itself. The client does it this much later, if the cluster is silent.
	waitDelay time.Duration

	// members has all that the cluster may have, by request id. groups has their further ids.
	members, groups map[uint64]*Member
	lastID          uint64
	now, lastUse    Instant
	alarms          alarms
	changed         []*Member
}

// NewLease takes the answer to a GrantLease that was sent at sent.
func NewLease(now Instant, ttl time.Duration, sent Instant, valid time.Duration) *Lease {
	l := NewSession(now, ttl, sent, valid)
	l.waitDelay = 100 * time.Millisecond
	return l
}

// NewSession stands in for a lease at cluster version 1, where only the client ends a wait.
func NewSession(now Instant, ttl time.Duration, sent Instant, valid time.Duration) *Lease {
	l := &Lease{TTL: ttl, Period: period(ttl), deadline: -Never, confirmed: -Never, race: newRace(ttl), lastUse: now}
	l.members, l.groups = map[uint64]*Member{}, map[uint64]*Member{}
	l.confirm(sent, valid)
	l.Advance(now)
	return l
}

// period leaves most of a short TTL for an election and a new connection.
func period(ttl time.Duration) time.Duration {
	if ttl < 5*time.Second {
		return Least(ttl/3, 500*time.Millisecond)
	}
	return ttl / 3
}

// lead is the time by which a grant ends before its deadline, because timers fire late.
func (l *Lease) lead() time.Duration { return Least(l.TTL/20, 250*time.Millisecond) }

func (l *Lease) jeopardyAt() Instant { return l.confirmed + l.TTL*3/5 }

// HasRoom reports whether the lease can take a member at all.
func (l *Lease) HasRoom() bool { return !l.IsOver && len(l.members)+len(l.groups) < capacity }

// Admits is false if a renewal is late, because a grant would then begin with little time.
func (l *Lease) Admits(now Instant) bool { return l.HasRoom() && now < l.confirmed+l.TTL*5/12 }

// IsSpare reports whether a client with so many leases should revoke this one.
func (l *Lease) IsSpare(now Instant, leases int) bool {
	idleTime := Least(Most(3*l.TTL, time.Second), 30*time.Second)
	if leases > sparedLeases {
		idleTime = 100 * time.Millisecond
	}
	return !l.IsOver && len(l.members) == 0 && now-l.lastUse > idleTime
}

// Pause is the time before a member asks again after an answer that decided nothing.
func (l *Lease) Pause() time.Duration { return Least(l.TTL/10, time.Second) }

// RenewAt returns when the next try is due. A race begins in each Period.
func (l *Lease) RenewAt() Instant {
	if l.race.tries > 0 {
		return l.race.due(l.confirmed + l.TTL*19/20)
	}
	return l.confirmed + l.Period
}

// WakeAt returns when time alone may change a member next, or Never.
func (l *Lease) WakeAt() Instant {
	next := Never
	if len(l.alarms) > 0 {
		next = l.alarms[0].alarm
	}
	if !l.hasLapsed {
		next = Least(next, l.deadline-l.lead())
	}
	if !l.isInJeopardy {
		next = Least(next, l.jeopardyAt())
	}
	return next
}

// Changed returns the members that the driver must look at, and forgets them.
func (l *Lease) Changed() []*Member {
	changed := l.changed
	l.changed = nil
	return changed
}

func (l *Lease) touch(m *Member) { l.changed = append(l.changed, m) }

// Advance applies the passing of time. It visits all members only if the lease's state changes.
func (l *Lease) Advance(now Instant) {
	l.now = now
	isInJeopardy, hasLapsed := l.isDoubted || now >= l.jeopardyAt(), now >= l.deadline-l.lead()
	if isInJeopardy != l.isInJeopardy || hasLapsed != l.hasLapsed {
		l.isInJeopardy, l.hasLapsed = isInJeopardy, hasLapsed
		for _, m := range l.members {
			switch {
			case m.End != "":
			case !m.HasBegun:
				m.begin()
			case hasLapsed:
				m.lapse()
			default:
				l.touch(m)
			}
		}
	}
	for len(l.alarms) > 0 && l.alarms[0].alarm <= now {
		switch m := l.alarms[0]; {
		case m.End != "":
			m.free()
		case m.HasBegun:
			m.lapse()
		case m.isCutOff || isInJeopardy:
			// An outage must not look like a busy latch.
			m.leave(Unavailable)
		default:
			m.leave(Busy)
		}
	}
}

// Finish ends the lease here. No message may name it any more, because another cluster may have
// given its id away.
func (l *Lease) Finish(now Instant) {
	l.Advance(now)
	l.IsOver = true
	for _, m := range l.members {
		m.end(Ended)
		m.forget()
	}
}

// Close finishes the lease of a client that closes. It returns the members that no work can use,
// and whether those are all. The latches of the others pass on when the lease expires.
func (l *Lease) Close(now Instant) (unused []*Member, areAll bool) {
	l.Advance(now)
	for _, m := range l.members {
		if !m.HasBegun || m.MustRelease {
			unused = append(unused, m)
		}
	}
	areAll = len(unused) == len(l.members)
	l.Finish(now)
	return unused, areAll
}

// Closed is the end of a member whose lease outlives its client.
const Closed State = "closed"

// Linger takes the place of Close if blocks run, and otherwise does nothing. It ends all members, but
// not the lease, so a block keeps its latch until its Release.
func (l *Lease) Linger(now Instant) (blocks, unused []*Member) {
	l.Advance(now)
	for _, m := range l.members {
		if m.IsBlock && m.HasBegun && !m.MustRelease {
			blocks = append(blocks, m)
		}
	}
	if len(blocks) == 0 {
		return nil, nil
	}
	for _, m := range l.members {
		switch {
		case m.End != "":
		case !m.HasBegun:
			m.leave(Closed)
		case m.IsBlock:
			m.end(Closed)
			m.setAlarm(Never)
		default:
			m.endUnderWork(Closed)
		}
		if m.MustRelease {
			unused = append(unused, m)
		}
	}
	return blocks, unused
}

// A Renewal is the result of a beat.
type Renewal string

const (
	Alive    Renewal = "alive"
	Jeopardy Renewal = "jeopardy"
	// NoRight is the jeopardy of a session whose right was withdrawn.
	NoRight Renewal = "no-right"
	Lost    Renewal = "lost"
	// Omitted is the answer of a release without leases, which will never report the end of this one.
	Omitted Renewal = "omitted"
	Failed  Renewal = "broken"
)

// Beat notes that the try with this number is sent.
func (l *Lease) Beat(now Instant, try uint64) {
	l.Advance(now)
	l.race.sent(try, now)
}

// Renewed applies the result of a try, and reports whether it wins its race. News or Shows must get
// its losses before.
func (l *Lease) Renewed(now Instant, try uint64, sent Instant, result Renewal, valid time.Duration) (wins bool) {
	l.Advance(now)
	switch {
	case result == Lost || result == Omitted && now >= l.deadline:
		l.Finish(now)
	case result == Alive:
		l.confirm(sent, valid)
		wins = l.race.confirmed(try, now)
	default:
		if sent > l.confirmed && (result == Jeopardy || result == NoRight) {
			l.isDoubted, l.isDenied = true, l.isDenied || result == NoRight
		}
		l.race.failed(try)
	}
	l.Advance(now)
	return wins
}

// confirm counts from the sending of the request, because the cluster begins to count later.
func (l *Lease) confirm(sent Instant, valid time.Duration) {
	valid = Least(valid, l.TTL)
	// The clocks of two machines do not run at the same rate.
	l.deadline = Most(l.deadline, sent+valid-Most(valid/1000, time.Millisecond))
	if sent >= l.confirmed {
		l.confirmed, l.isDoubted, l.isDenied = sent, false, false
	}
}

// A DrainKind says who asks for a drain.
type DrainKind string

const (
	HandOver    DrainKind = "hand-over"
	Eviction    DrainKind = "eviction"
	Preemption  DrainKind = "preemption"
	UnknownKind DrainKind = "unknown"
)

// Drain applies a request to release a grant. It must come before the News of the same response.
func (l *Lease) Drain(now Instant, id, token uint64, kind DrainKind) {
	l.Advance(now)
	m := l.living(id)
	if m == nil {
		return
	}
	if m.drains == nil {
		m.drains = map[uint64]DrainKind{}
	}
	before := m.Drain()
	if m.drains[m.drainKey(token)] = kind; m.Drain() != before {
		l.touch(m)
	}
	// A group that still waits has no work, so it gives way at once.
	if why, isKnown := drainEnds[kind]; isKnown && m.isGroup() && m.isPlaced && !m.HasBegun {
		m.leave(why)
	}
}

// Overdue follows a Drain whose time is over. The work of an election may watch only its grant, so
// that ends now. The latch stays held until the Release. It returns a member that goes on instead.
func (l *Lease) Overdue(id, token uint64) *Member {
	m := l.living(id)
	if m != nil && m.KeepsGrant && m.Drain() == Preemption && m.drainKey(token) == m.drainKey(m.Token) {
		if !m.IsElection {
			return m
		}
		m.end(Preempted)
		m.setAlarm(Never)
	}
	return nil
}

var drainEnds = map[DrainKind]State{HandOver: HandedOver, Eviction: Evicted, Preemption: Preempted}

// living returns the member with a request id, unless it is over.
func (l *Lease) living(id uint64) *Member {
	for _, m := range [...]*Member{l.members[id], l.groups[id]} {
		if m != nil && m.End == "" {
			return m
		}
	}
	return nil
}

// A Loss is a grant that the cluster has ended.
type Loss struct {
	ID, Token uint64
	// Cause is Evicted, Deleted, HandedOver, Expired if the grant was withdrawn, or empty.
	Cause State
}

// News applies each loss once, although renewals and the watch both report it. A loss may come
// before its grant. count and index are those of the lease, and losses are its newest.
func (l *Lease) News(now Instant, count, index uint64, losses []Loss) {
	l.Advance(now)
	if count <= l.KnownLosses {
		return
	}
	unknown, listed := count-l.KnownLosses, uint64(len(losses))
	l.KnownLosses = count
	if unknown < listed {
		losses = losses[listed-unknown:]
	}
	// The loss that has withdrawn the other latches of a group has the better reason, so it goes first.
	for _, isLast := range [...]bool{false, true} {
		for _, loss := range losses {
			if m := l.living(loss.ID); m != nil && isLast == (m.isGroup() && loss.Cause == Expired) {
				m.lose(loss)
			}
		}
	}
	if unknown <= listed {
		return
	}
	l.staleIndex = Most(l.staleIndex, index)
	for _, m := range l.members {
		switch {
		case m.End != "" || m.index > index:
		case m.HasBegun:
			m.suspect(Unconfirmed)
		default:
			m.takeToken(Ended)
		}
	}
}

// Shows applies the token in the renewal of a session, whose Join stream may be silent.
func (l *Lease) Shows(now Instant, token, index uint64, cause State) {
	l.Advance(now)
	if token == 0 {
		// The report of a grant that is over may still be on its way.
		l.staleIndex = Most(l.staleIndex, index)
	} else {
		cause = HandedOver
	}
	for _, m := range l.members {
		if m.End == "" && index >= m.index && token != m.Token {
			m.takeToken(cause.or(Ended))
		}
	}
}

// alarms is a heap of the members that time alone will change, with the first on top.
type alarms []*Member

func (a alarms) Len() int           { return len(a) }
func (a alarms) Less(i, j int) bool { return a[i].alarm < a[j].alarm }

func (a alarms) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].rank, a[j].rank = i, j
}

func (a *alarms) Push(m any) {
	m.(*Member).rank = len(*a)
	*a = append(*a, m.(*Member))
}

func (a *alarms) Pop() any {
	last := len(*a) - 1
	(*a)[last], *a = nil, (*a)[:last]
	return nil
}

func (m *Member) setAlarm(at Instant) {
	if m.alarm < Never {
		heap.Remove(&m.lease.alarms, m.rank)
	}
	if m.alarm = at; at < Never {
		heap.Push(&m.lease.alarms, m)
	}
}
