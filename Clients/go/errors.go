package latchd

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"example.com/latchd/internal/rules"
)

// The kinds of an [Error]. Test for them with [errors.Is].
var (
	// ErrBusy means that the latch was held or paused for all of the time to wait.
	ErrBusy = errors.New("latchd: busy")
	// ErrSkipped means that a term began less than the [MinInterval] ago.
	ErrSkipped = errors.New("latchd: skipped")
	// ErrLost means that a grant is over. [Error.Reason] says why.
	ErrLost = errors.New("latchd: lost")
	// ErrUnavailable means that no node decided in time: they are down or overloaded, or have no
	// quorum. With the reason "limit" the cluster has reached a fixed limit, such as the length of a
	// queue. A later call may succeed.
	ErrUnavailable = errors.New("latchd: unavailable")
	// ErrDenied means that the caller lacks a right, or that a certificate is missing or not trusted.
	ErrDenied = errors.New("latchd: denied")
	// ErrInvalid means that an argument or the configuration can never work.
	ErrInvalid = errors.New("latchd: invalid")
	// ErrMixedClusters means that the endpoints belong to different clusters, and each of them could
	// grant the same latch.
	ErrMixedClusters = errors.New("latchd: mixed clusters")
	// ErrRefused means that the cluster refused for another reason. [Error.Reason] says which.
	ErrRefused = errors.New("latchd: refused")
	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("latchd: closed")
)

// The values of [Error.Reason] for [ErrLost].
const (
	LostDeadline   = "deadline"    // No renewal was acknowledged in time.
	LostEvicted    = "evicted"     // An operator took the participant out.
	LostHandedOver = "handed-over" // An operator passed the latch on.
	LostPreempted  = "preempted"   // A waiter of higher priority asked, and the time to drain is over.
	LostDeleted    = "deleted"     // An operator deleted the latch.
	LostEnded      = "ended"       // The lease is over on the servers, or the cluster was restored.
	LostDenied     = "denied"      // The right to hold the latch was withdrawn.
	LostReleased   = "released"    // The program called Release or Close.
	LostOther      = "other"       // The message has the cause.
)

// Error is the type of all errors of this package, except those of the caller's context.
type Error struct {
	// Kind is one of the Err variables.
	Kind error
	// Reason is a word for programs: a Lost constant for ErrLost, else the latchd-reason of the
	// server, such as "slots-mismatch". It may be empty.
	Reason string
	// Message is a text for people. It contains the message of the server.
	Message string

	// The error of the context that ended the call.
	cause error
	// Whether another node, or a later attempt, may do better.
	passing bool
	// Whether the participant has lost its place, and may join again.
	rejoins bool
	// The failure as the node has reported it.
	status rules.Failure
	// For a skipped request: the rest of the minimum interval.
	rest time.Duration
}

func (e *Error) Error() string { return fmt.Sprintf("%v: %s", e.Kind, e.Message) }

// Is reports whether target is the kind of the error.
func (e *Error) Is(target error) bool { return target == e.Kind }

// Unwrap returns the error of the caller's context, if that ended while no node answered.
func (e *Error) Unwrap() error { return e.cause }

// mayPass reports whether a later call with the same arguments may succeed.
func (e *Error) mayPass() bool { return e.passing || e.Kind == ErrUnavailable || e.Kind == ErrSkipped }

func newError(kind error, reason, format string, arguments ...any) *Error {
	return &Error{Kind: kind, Reason: reason, Message: printable(fmt.Sprintf(format, arguments...))}
}

func passing(kind error, reason, format string, arguments ...any) *Error {
	err := newError(kind, reason, format, arguments...)
	err.passing = true
	return err
}

func errClosed() *Error { return newError(ErrClosed, "", "the client is closed") }

func reasonOf(err error) string {
	var known *Error
	if errors.As(err, &known) {
		return known.Reason
	}
	return ""
}

// printable escapes what could steer a terminal or forge a line of a log.
func printable(text string) string {
	var safe strings.Builder
	for _, r := range text {
		switch {
		case r == '\n':
			// A denial has a second line, with the command that gives the right.
			safe.WriteByte(' ')
		case unicode.IsGraphic(r):
			safe.WriteRune(r)
		default:
			safe.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return safe.String()
}

func first(fields metadata.MD, key string) string {
	if values := fields[key]; len(values) > 0 {
		return values[0]
	}
	return ""
}

var kinds = map[rules.Kind]error{
	rules.KindUnavailable: ErrUnavailable, rules.KindLost: ErrLost, rules.KindInvalid: ErrInvalid,
	rules.KindDenied: ErrDenied, rules.KindRefused: ErrRefused, rules.KindUnimplemented: ErrRefused,
}

// judge converts the error of a gRPC call.
func judge(err error, trailer metadata.MD) *Error {
	if err == io.EOF {
		return passing(ErrUnavailable, "", "the node ended the stream")
	}
	answer := status.Convert(err)
	reason, message := first(trailer, "latchd-reason"), answer.Message()
	if text, err := url.PathUnescape(first(trailer, "latchd-message")); err == nil && text != "" {
		message = text
	}
	failure := rules.Failure{Code: uint32(answer.Code()), Reason: reason}
	kind, isFinal := failure.Judge()
	switch {
	case failure.EndsLease():
		reason = LostEnded
	case kind == rules.KindLost:
		reason = LostOther
	case kind == rules.KindUnimplemented:
		reason, message = "unimplemented", "the node does not serve this call"
	}
	known := newError(kinds[kind], reason, "%s", message)
	known.status, known.passing = failure, !isFinal
	return known
}

// A failure is the last error of one node in one call. The address is empty for all nodes.
type failure struct {
	address string
	err     *Error
}

type failures []failure

func (f *failures) note(address string, err *Error) {
	for i := range *f {
		if (*f)[i].address == address {
			(*f)[i].err = err
			return
		}
	}
	*f = append(*f, failure{address, err})
}

func (f failures) String() string {
	texts := make([]string, len(f))
	for i, one := range f {
		texts[i] = strings.TrimPrefix(one.address+": "+one.err.Message, ": ")
	}
	return strings.Join(texts, "; ")
}

// summary combines the failures of a call whose time is over. An answer counts more than silence.
func (f failures) summary(elapsed time.Duration) *Error {
	kind, reason := ErrUnavailable, ""
	for _, one := range f {
		if one.err.Kind == ErrMixedClusters {
			return one.err
		}
		isTelling := one.err.Kind == ErrUnavailable || reason == ""
		if one.err.Reason != "" && isTelling {
			kind, reason = one.err.Kind, one.err.Reason
		}
	}
	if elapsed > time.Millisecond {
		elapsed = elapsed.Round(time.Millisecond)
	}
	return passing(kind, reason, "no node could do it within %v (%v)", elapsed, f)
}
