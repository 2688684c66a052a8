package rules

// A State says where a member is, or why it is over. A final refusal is over with its own reason.
type State string

const (
	// Waiting needs an open Acquire.
	Waiting State = "waiting"
	// Pending has a reported grant, which begins with the next renewal.
	Pending    State = "pending"
	Holding    State = "holding"
	InJeopardy State = "jeopardy"
	// Doubted is valid, but keeps its deadline until a later Acquire confirms it.
	Doubted State = "doubted"

	Deadline    State = "deadline"
	Evicted     State = "evicted"
	Deleted     State = "deleted"
	HandedOver  State = "handed-over"
	Preempted   State = "preempted"
	Denied      State = "denied"
	Unconfirmed State = "unconfirmed"
	Ended       State = "ended"
	Released    State = "released"
	Busy        State = "busy"
	Skipped     State = "skipped"
	Unavailable State = "unavailable"
	// UsedUp had Out as its first answer. The driver asks again under a new request id.
	UsedUp State = "used-up"

	// Only the cluster says these.
	Queued  State = "queued"
	Out     State = "out"
	Expired State = "expired"
)

func (s State) or(other State) State {
	if s == "" {
		return other
	}
	return s
}

// isGone reports whether the cluster has no such participant after a loss with this cause.
func (s State) isGone() bool { return s == Evicted || s == Deleted }

// A Member is one place in a latch, with at most one grant. A group is one member with several
// request ids. The driver only reads its fields.
type Member struct {
	// Owner is the driver's own object.
	Owner any
	// ID is the request id, and Token the reported token.
	ID, Token uint64
	// Limit is the end of the wait, or Never.
	Limit Instant
	// HasInterval gives the cluster more time to end the wait, because only it knows whether a term began.
	HasInterval bool
	// KeepsGrant says that no preemptor causes a loss. IsElection says that a drain ends the work.
	KeepsGrant, IsElection bool
	// IsBlock is set if the driver sees the end of the work.
	IsBlock  bool
	HasBegun bool
	// End says why the participation is over, since EndedAt.
	End     State
	EndedAt Instant
	// MustRelease is true while a Release must be sent.
	MustRelease bool

	lease *Lease
	// size counts the request ids.
	size uint64
	// drains has the kinds of the reported drains, by drainKey. A drain may come before its grant.
	drains map[uint64]DrainKind
	// index is the log index of the newest place.
	index uint64
	// doubt says why renewals may not keep the grant. Its deadline is then frozen. doubts counts such news.
	doubt  State
	doubts int
	frozen Instant
	// Tokens up to this one were handed over before they began.
	passedOn uint64
	// Whether a node has reported a place, and whether the newest call has failed.
	isPlaced, isCutOff bool
	// asks counts the requests that may have had an effect. The first of them was sent at askedAt.
	asks    int
	askedAt Instant
	// alarm is the end of the wait or of the doubted grant, or the release. rank is its place in the heap.
	alarm Instant
	rank  int
}

// Join adds a member whose wait ends at limit.
func (l *Lease) Join(now, limit Instant, owner any) *Member { return l.JoinGroup(now, limit, 1, owner) }

// JoinGroup is Join for so many latches.
func (l *Lease) JoinGroup(now, limit Instant, size int, owner any) *Member {
	l.Advance(now)
	m := &Member{Owner: owner, ID: l.lastID + 1, Limit: limit, lease: l, size: uint64(size), frozen: Never, alarm: Never}
	l.lastID += m.size
	if l.IsOver {
		m.end(Ended)
	} else {
		l.members[m.ID] = m
		for id := m.ID + 1; id < m.ID+m.size; id++ {
			l.groups[id] = m
		}
	}
	return m
}

// State is that after the last input. Call Advance first, to learn the present one.
func (m *Member) State() State {
	switch {
	case m.End != "":
		return m.End
	case m.Token == 0:
		return Waiting
	case !m.HasBegun:
		return Pending
	case m.doubt != "":
		return Doubted
	case m.lease.isInJeopardy:
		return InJeopardy
	}
	return Holding
}

// Deadline returns the moment before which only an operator can pass the latch on.
func (m *Member) Deadline() Instant { return Least(m.lease.deadline, m.frozen) }

// EndsAt returns the moment at which the grant ends without a further renewal.
func (m *Member) EndsAt() Instant { return m.Deadline() - m.lease.lead() }

// Drain returns the kind of the request to release the grant, or "".
func (m *Member) Drain() DrainKind {
	if !m.HasBegun {
		return ""
	}
	return m.drains[m.drainKey(m.Token)]
}

// drainKey is the same for all tokens of a group, because that has only one grant.
func (m *Member) drainKey(token uint64) uint64 {
	if m.isGroup() {
		return 0
	}
	return token
}

func (m *Member) isGroup() bool { return m.size > 1 }

// IsKnown reports whether the cluster may have the member, now or later.
func (m *Member) IsKnown() bool { return m.lease.members[m.ID] == m }

// Release notes that the work has ended, or that the program waits no longer.
func (m *Member) Release(now Instant) {
	m.lease.Advance(now)
	m.leave(Released)
	m.free()
}

// Released notes that a node has confirmed the Release.
func (m *Member) Released(now Instant) {
	m.lease.Advance(now)
	m.forget()
}

// A Ticket names an Acquire in its answers.
type Ticket int

// Ask notes that an Acquire is sent.
func (m *Member) Ask(now Instant) Ticket {
	m.lease.Advance(now)
	if m.asks++; m.asks == 1 {
		m.askedAt = now
	}
	return Ticket(m.doubts)
}

// A Place is an answer to an Acquire.
type Place struct {
	// State is Queued, Holding, Busy, Skipped or Out. Only Out has a Cause.
	State, Cause State
	Token, Index uint64
}

// Place applies an answer.
func (m *Member) Place(now Instant, ticket Ticket, place Place) {
	l := m.lease
	l.Advance(now)
	switch {
	case m.End != "":
	case place.State == Busy || place.State == Skipped:
		m.vanish(place.State)
	case place.State == Out && !m.isPlaced:
		m.withdraw(UsedUp)
	case place.State == Out && place.Cause.isGone():
		m.withdraw(place.Cause)
	case place.State == Out && m.doubt == Denied:
		m.withdraw(Denied)
	case place.State == Out:
		m.withdraw(Ended)
	case place.Index >= m.index:
		m.stand(ticket, place)
	}
}

// stand applies the newest place in the latch.
func (m *Member) stand(ticket Ticket, place Place) {
	l := m.lease
	if !m.isPlaced && m.Limit < Never {
		delay := l.waitDelay
		if m.HasInterval {
			delay = Patience
		}
		m.setAlarm(Most(m.Limit, l.now) + delay)
	}
	m.isPlaced, m.isCutOff, m.index = true, false, place.Index
	if place.State != Holding {
		place.Token = 0
	}
	isFresh := place.Index > l.staleIndex
	switch {
	case !m.HasBegun && isFresh && place.Token > m.passedOn:
		m.Token = place.Token
		m.begin()
	case !m.HasBegun:
		m.Token = 0
	case place.Token != m.Token && m.isGroup():
		m.withdraw(HandedOver)
	case place.Token != m.Token:
		m.leave(HandedOver)
	case isFresh && ticket == Ticket(m.doubts):
		// Only a request that was sent after the news can confirm the grant.
		m.doubt, m.frozen = "", Never
		m.setAlarm(Never)
		l.touch(m)
	}
}

// Fail applies the failure of an Acquire. It reports whether that refusal has ended the member.
func (m *Member) Fail(now Instant, failure Failure) bool {
	m.lease.Advance(now)
	if failure.EndsLease() {
		m.lease.Finish(now)
	}
	if m.End != "" || m.Token != 0 {
		return false
	}
	m.isCutOff = true
	kind, isFinal := failure.Judge()
	if isFinal || failure.didNothing() {
		m.asks--
	}
	// With a place to keep, any other refusal may come from a proxy.
	if isFinal && (!m.isPlaced || kind == KindDenied) {
		m.leave(State(failure.Reason).or("refused"))
	}
	return m.End != ""
}

func (m *Member) begin() {
	if m.Token != 0 && !m.lease.hasLapsed {
		m.HasBegun = true
		m.setAlarm(Never)
		m.lease.touch(m)
	}
}

func (m *Member) lose(loss Loss) {
	switch {
	case loss.Cause == Expired && !m.KeepsGrant && m.drains[m.drainKey(loss.Token)] == Preemption:
		m.withdraw(Preempted)
	case loss.Cause == Expired && m.isGroup():
		m.withdraw(Denied)
	case m.isGroup():
		m.withdraw(loss.Cause.or(Ended))
	case loss.Cause == HandedOver:
		if m.passedOn = Most(m.passedOn, loss.Token); m.Token <= loss.Token {
			m.takeToken(HandedOver)
		}
	case loss.Cause == Expired && m.HasBegun:
		m.suspect(Denied)
	case loss.Cause == Expired:
		m.leave(Denied)
	case loss.Cause.isGone():
		m.vanish(loss.Cause)
	default:
		// A newer server may have a cause that does not free the latch.
		m.withdraw(Ended)
	}
}

// withdraw ends a member that the cluster may keep until its Release, even if it has answered Out.
func (m *Member) withdraw(why State) {
	if m.HasBegun {
		m.endUnderWork(why)
	} else {
		m.leave(why)
	}
}

// takeToken ends a grant. If it has not begun, the member asks again.
func (m *Member) takeToken(why State) {
	if m.HasBegun {
		m.leave(why)
	} else if m.Token != 0 {
		m.Token = 0
		m.lease.touch(m)
	}
}

// suspect keeps the present deadline of a grant until a node confirms its token.
func (m *Member) suspect(why State) {
	m.frozen, m.doubt = m.Deadline(), why
	m.doubts++
	m.setAlarm(m.frozen - m.lease.lead())
	m.lease.touch(m)
}

// end reports whether the member was not over before.
func (m *Member) end(why State) bool {
	if m.End != "" {
		return false
	}
	m.frozen, m.End, m.EndedAt = m.Deadline(), why, m.lease.now
	m.lease.touch(m)
	return true
}

// lapse ends a grant by the clock.
func (m *Member) lapse() {
	if m.lease.isDenied {
		m.endUnderWork(Denied)
	} else {
		m.endUnderWork(m.doubt.or(Deadline))
	}
}

// endUnderWork lets the work keep the latch for as long as it would if the program had died.
func (m *Member) endUnderWork(why State) {
	m.end(why)
	m.setAlarm(m.lease.confirmed + m.lease.TTL)
}

// leave ends a member whose place protects no work.
func (m *Member) leave(why State) {
	switch {
	case !m.end(why):
	case m.isPlaced || m.asks > 0:
		m.free()
	default:
		m.forget()
	}
}

// vanish ends a member that the cluster no longer has.
func (m *Member) vanish(why State) {
	m.end(why)
	m.forget()
}

func (m *Member) free() {
	if m.IsKnown() && !m.MustRelease {
		m.MustRelease = true
		m.setAlarm(Never)
		m.lease.touch(m)
	}
}

func (m *Member) forget() {
	if l := m.lease; m.IsKnown() {
		delete(l.members, m.ID)
		for id := m.ID + 1; id < m.ID+m.size; id++ {
			delete(l.groups, id)
		}
		m.MustRelease, l.lastUse = false, l.now
		m.setAlarm(Never)
		l.touch(m)
	}
}
