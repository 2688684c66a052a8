package latchd

import (
	"math"
	"time"

	pb "example.com/latchd/latchdv1"
)

// Shared makes the participant a reader. Up to 1000 readers hold together, and any other
// participant holds alone. A reader never passes a waiting writer.
func Shared() Option { return func(r *request) { r.isShared = true } }

// Priority lets the participant wait before all of lower priority. The default is 0.
func Priority(priority int) Option { return func(r *request) { r.priority = priority } }

// DefaultDrain is the usual time for [Preempt].
const DefaultDrain = 30 * time.Second

// Preempt asks a holder of lower [Priority] to drain, within 1 ms to 24 h. A holder that has a priority
// or preempts loses its grant after that time. Any other keeps the latch until it releases it.
func Preempt(drain time.Duration) Option {
	return func(r *request) { r.preempts, r.drain = true, drain }
}

// NoPreempt lets no preemptor ask this holder to drain. An operator still can.
func NoPreempt() Option { return func(r *request) { r.refusesPreemption = true } }

// Also adds latches of the same namespace, up to 64 in all. The call gets all or none, and the loss
// of one ends all. Such calls never deadlock, in whatever order they name their latches.
func Also(names ...string) Option {
	names = append([]string(nil), names...)
	return func(r *request) { r.also = append(r.also, names...) }
}

// modes has the options that need cluster version 3.
type modes struct {
	isShared bool
	priority int
	preempts bool
	drain    time.Duration
	also     []string
}

// isRanked is true if the program has asked for priorities, and so expects to lose to a higher one.
func (m *modes) isRanked() bool { return m.priority != 0 || m.preempts }

// keepsGrant is true if a preemptor may only ask, because the client cannot end a goroutine.
func (r *request) keepsGrant() bool { return !r.isRanked() && !r.refusesPreemption }

func (m *modes) hasMode() bool {
	return m.isShared || m.isRanked() || len(m.also) > 0
}

// name returns the latch at an index of the request.
func (r *request) name(index int) string {
	if index < 1 || index > len(r.also) {
		return r.latch.Name
	}
	return r.also[index-1]
}

func (r *request) checkModes() error {
	invalid := func(format string, arguments ...any) error { return newError(ErrInvalid, "", format, arguments...) }
	mode, other := "Also", ""
	if r.isShared {
		mode = "Shared"
	}
	switch {
	case r.slots > 1:
		other = "Slots"
	case r.minInterval > 0:
		other = "MinInterval"
	case r.priority != 0:
		other = "Priority"
	case r.preempts:
		other = "Preempt"
	}
	switch {
	case other != "" && (r.isShared || len(r.also) > 0):
		return invalid("%s cannot be combined with %s", mode, other)
	case r.priority < math.MinInt32 || r.priority > math.MaxInt32:
		return invalid("the priority must fit in 32 bits, and %d does not", r.priority)
	case r.preempts && (r.drain < time.Millisecond || r.drain > longestTTL):
		return invalid("the time to drain must be between 1 ms and 24 h, not %s", withUnit(r.drain))
	case r.preempts && r.minInterval > 0:
		return invalid("Preempt cannot be combined with MinInterval, which may skip the work after the drain")
	case r.preempts && r.hasLimit && r.limit == 0:
		return invalid("Preempt needs time to wait for the drain, so it cannot only try")
	case len(r.also) >= 64:
		return invalid("one call takes at most 64 latches, not %d", 1+len(r.also))
	}
	for i, name := range r.also {
		if name == "" {
			return invalid("a name in Also is empty")
		}
		if err := checkText("name", name); err != nil {
			return err
		}
		for earlier := 0; earlier <= i; earlier++ {
			if r.name(earlier) == name {
				return invalid("the latch %q is named twice", name)
			}
		}
	}
	return nil
}

func (r *request) addModes(to *pb.AcquireRequest) {
	to.Shared, to.Priority = r.isShared, int32(r.priority)
	for _, name := range r.also {
		to.Also = append(to.Also, &pb.LatchName{Namespace: r.latch.Namespace, Name: name})
	}
	// A participant whose wait is over only tries. It would be gone before the holder has drained.
	if drain := milliseconds(r.drain); r.preempts && (to.WaitMs == nil || *to.WaitMs > 0) {
		to.PreemptDrainMs = &drain
	}
}

func errNoModes() *Error {
	err := newError(ErrRefused, "upgrade-needed",
		"Shared, Priority, Preempt and Also need cluster version 3 (latchctl upgrade --finish)")
	// As a newer node refuses them: FAILED_PRECONDITION.
	err.status.Code, err.status.Reason = 9, err.Reason
	return err
}
