package rules

import "time"

// A Failure is the gRPC status code of a call, and its latchd-reason if it has one.
type Failure struct {
	Code   uint32
	Reason string
}

// A Kind is the sort of error that the program gets for a failure.
type Kind int

const (
	KindUnavailable Kind = iota
	KindLost
	KindInvalid
	KindDenied
	KindRefused
	KindUnimplemented
)

// Judge returns the kind, and whether a repetition is useless. The status decides if the reason is
// not known, because a newer server may have more reasons.
func (f Failure) Judge() (kind Kind, isFinal bool) {
	switch f.Reason {
	case "unknown-session", "token-moved":
		return KindLost, true
	case "limit":
		return KindUnavailable, true
	case "other-cluster":
		return KindRefused, false
	}
	switch f.Code {
	case 3, 11: // INVALID_ARGUMENT, OUT_OF_RANGE
		return KindInvalid, true
	case 7, 16: // PERMISSION_DENIED, UNAUTHENTICATED
		return KindDenied, true
	case 5, 6, 9: // NOT_FOUND, ALREADY_EXISTS, FAILED_PRECONDITION
		return KindRefused, true
	case 12:
		return KindUnimplemented, false
	}
	return KindUnavailable, false
}

// EndsLease reports whether the lease that the call named is over.
func (f Failure) EndsLease() bool { return f.Reason == "unknown-session" }

func (f Failure) didNothing() bool {
	return f.Reason == "no-leader" || f.Reason == "overloaded" || f.Reason == "other-cluster"
}

// A Retry has the limits of a call that goes from node to node.
type Retry struct {
	// Timeout limits all attempts since Began, unless it is zero. Patience limits each of them.
	Timeout, Patience time.Duration
	Began             Instant
	// Failures counts the attempts since the last answer.
	Failures int
}

// Left returns the rest of the timeout, or Never.
func (r *Retry) Left(now Instant) time.Duration {
	if r.Timeout == 0 {
		return Never
	}
	return r.Timeout - (now - r.Began)
}

// Establish notes an answer that may take any time, such as a place in a queue.
func (r *Retry) Establish(now Instant) { r.Timeout, r.Began, r.Failures = 0, now, 0 }

// Fail returns the pause before the next attempt, and false if the time is over. A pause follows
// each round over so many nodes. dice is a random number from 0 to 1.
func (r *Retry) Fail(now Instant, nodes int, dice float64) (pause time.Duration, goesOn bool) {
	if r.Failures++; r.Failures%nodes == 0 {
		pause = Backoff(r.Failures/nodes-1, time.Second, dice)
	}
	return pause, pause < r.Left(now)
}

// Backoff returns a pause that doubles with each round. The dice shorten it by up to a half.
func Backoff(round int, longest time.Duration, dice float64) time.Duration {
	bound := 50 * time.Millisecond
	for ; round > 0 && bound < longest; round-- {
		bound *= 2
	}
	return time.Duration(float64(Least(bound, longest)) * (1 + dice) / 2)
}

// Rejoin returns the pause before a participant joins again, from round 1 on. An evicted one stays
// out for a while, as the operator wants.
func Rejoin(round int, isEvicted bool, dice float64) time.Duration {
	if isEvicted {
		return Most(Backoff(round+1, 10*time.Second, dice), time.Duration(float64(5*time.Second)*(1+dice)/2))
	}
	return Backoff(round+1, 10*time.Second, dice)
}

// A Trail remembers whether the members of one call may have begun a term that the program never
// saw. Such a term would make an outage look like a job that ran elsewhere.
type Trail struct {
	isOpen bool
	since  Instant
}

// Add notes a member that has ended without a grant.
func (t *Trail) Add(m *Member) {
	unanswered := m.asks
	if m.End == Skipped {
		unanswered--
	}
	if unanswered > 0 && !t.isOpen {
		t.isOpen, t.since = true, m.askedAt
	}
}

// MayOwn reports whether a term of this age may be one of the call's. The cluster's log time runs
// at most a little faster than this clock.
func (t *Trail) MayOwn(now Instant, age time.Duration) bool {
	elapsed := now - t.since
	return t.isOpen && age <= elapsed+elapsed/1000+time.Millisecond
}

// Least returns the smaller number.
func Least[Number ~int64 | ~uint64](a, b Number) Number {
	if a < b {
		return a
	}
	return b
}

// Most returns the larger number.
func Most[Number ~int64 | ~uint64](a, b Number) Number {
	if a > b {
		return a
	}
	return b
}
