package latchd

import (
	"fmt"
	"runtime"
	"time"
	"unicode/utf8"

	pb "example.com/latchd/latchdv1"
)

// An Option changes one call. Get and Observe use only [Namespace] and [OnRetry].
type Option func(*request)

// Namespace sets the namespace of the latch. The default is "default".
func Namespace(namespace string) Option { return func(r *request) { r.latch.Namespace = namespace } }

// Participant sets the name in the queue, which is for people. The default is the host name and
// the process id.
func Participant(name string) Option { return func(r *request) { r.participant = name } }

// TTL sets how long the latch stays held after this program has died: 10 ms to 24 h. The default
// is 10 s. A grant survives an outage of half the TTL.
func TTL(ttl time.Duration) Option {
	return func(r *request) { r.ttl = ttl }
}

// Wait limits the time in the queue. After it the call fails with [ErrBusy]. Zero only tries. The
// first answer of the cluster may take [Config.Timeout] in any case. An outage gives [ErrUnavailable].
func Wait(limit time.Duration) Option {
	return func(r *request) { r.hasLimit, r.limit = true, most(limit, 0) }
}

// Slots lets up to count participants hold the latch at once: 1 to 1000. All participants must
// name the same count. Each slot has its own tokens.
func Slots(count int) Option { return func(r *request) { r.slots = count } }

// MinInterval lets the call fail with [ErrSkipped] if a term of the latch began less than interval
// ago. So a job that several machines start runs once in each interval.
func MinInterval(interval time.Duration) Option {
	return func(r *request) { r.minInterval = interval }
}

// Value publishes a text with the grant, such as an address. See [Grant.Publish].
func Value(value string) Option { return func(r *request) { r.value = value } }

// OnRetry reports the failures that a call outlasts by itself: an outage, a broken stream, a lost
// place or grant. The goroutine of the call runs report, which must return soon.
func OnRetry(report func(error)) Option { return func(r *request) { r.onRetry = report } }

type request struct {
	latch                         *pb.LatchName
	participant, value            string
	ttl, minInterval              time.Duration
	slots                         int
	hasLimit                      bool
	limit                         time.Duration
	onRetry                       func(error)
	refusesPreemption, isElection bool
	// isBlock says that the client calls the work, and so sees its end.
	isBlock bool
	modes
	// caller is the place of the call in the program.
	caller [1]uintptr
}

const longestTTL = 24 * time.Hour

// newRequest must be called by the exported method itself, because it notes the caller of that.
func (c *Client) newRequest(name string, options []Option) (*request, error) {
	r := &request{
		latch:       &pb.LatchName{Namespace: "default", Name: name},
		participant: c.participant, ttl: c.ttl, slots: 1,
	}
	for _, option := range options {
		option(r)
	}
	ttl := r.ttl
	r.ttl = ttl.Truncate(time.Millisecond)
	runtime.Callers(3, r.caller[:])
	switch {
	case name == "":
		return nil, newError(ErrInvalid, "", "the name is empty")
	case r.participant == "":
		return nil, newError(ErrInvalid, "", "the participant is empty")
	case r.ttl < 10*time.Millisecond || r.ttl > longestTTL:
		return nil, newError(ErrInvalid, "", "the TTL must be between 10 ms and 24 h, not %s", withUnit(ttl))
	case r.slots < 1 || r.slots > 1000:
		return nil, newError(ErrInvalid, "", "the slots must be between 1 and 1000, not %d", r.slots)
	case r.minInterval < 0 || r.minInterval > 400*24*time.Hour:
		return nil, newError(ErrInvalid, "", "the interval must be between 0 and 400 days, not %v", r.minInterval)
	}
	for _, field := range [...][2]string{
		{"name", name}, {"namespace", r.latch.Namespace}, {"participant", r.participant}, {"value", r.value},
	} {
		if err := checkText(field[0], field[1]); err != nil {
			return nil, err
		}
	}
	if err := r.checkModes(); err != nil {
		return nil, err
	}
	if r.minInterval > 0 && r.minInterval < time.Millisecond {
		c.log.add(roomForWaits, "the interval of %v skips almost nothing: it is %s", r, withUnit(r.minInterval))
	}
	return r, nil
}

// withUnit explains a duration that may have been meant as seconds or milliseconds.
func withUnit(d time.Duration) string {
	if d > 0 && d < time.Millisecond {
		return fmt.Sprintf("%v (a bare number counts nanoseconds; for seconds write %d*time.Second)", d, int64(d))
	}
	return d.String()
}

// String names the latch and the call, for the log.
func (r *request) String() string {
	name := fmt.Sprintf("%q", r.latch.Name)
	if r.latch.Namespace != "default" {
		name += fmt.Sprintf(" in %q", r.latch.Namespace)
	}
	return fmt.Sprintf("the latch %s (%s)", name, r.origin())
}

func (r *request) origin() string {
	frame, _ := runtime.CallersFrames(r.caller[:]).Next()
	return fmt.Sprintf("%s:%d", frame.File, frame.Line)
}

func checkText(what, text string) error {
	if len(text) > 1024 {
		return newError(ErrInvalid, "", "the %s has %d bytes; the limit is 1024", what, len(text))
	}
	if !utf8.ValidString(text) {
		return newError(ErrInvalid, "", "the %s %q is not UTF-8", what, text)
	}
	return nil
}

// needsLease reports whether a session cannot do what the request asks for.
func (r *request) needsLease() bool { return r.slots > 1 || r.minInterval > 0 || r.hasMode() }

func (r *request) report(err error) {
	if r.onRetry != nil {
		r.onRetry(err)
	}
}
