// The Go worker. README.md has its commands and records.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	latchd "example.com/latchd"
)

const step = 50 * time.Millisecond

var client atomic.Pointer[latchd.Client]

func now() time.Duration {
	const clockBoottime = 7
	var at syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&at)), 0)
	return time.Duration(at.Nano())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func number(text string) int { return must(strconv.Atoi(text)) }

func ms(text string) time.Duration { return time.Duration(number(text)) * time.Millisecond }

var errFailure = errors.New("the work is told to fail")

var kinds = map[error]string{
	latchd.ErrBusy: "busy", latchd.ErrSkipped: "skipped", latchd.ErrDenied: "denied", latchd.ErrInvalid: "invalid",
	latchd.ErrUnavailable: "unavailable", latchd.ErrMixedClusters: "mixed", latchd.ErrLost: "lost",
	latchd.ErrRefused: "refused",
}

var libraryOptions = map[string]func(string) latchd.Option{
	"wait":       func(value string) latchd.Option { return latchd.Wait(ms(value)) },
	"slots":      func(value string) latchd.Option { return latchd.Slots(number(value)) },
	"interval":   func(value string) latchd.Option { return latchd.MinInterval(ms(value)) },
	"shared":     func(string) latchd.Option { return latchd.Shared() },
	"priority":   func(value string) latchd.Option { return latchd.Priority(number(value)) },
	"preempt":    func(value string) latchd.Option { return latchd.Preempt(ms(value)) },
	"no-preempt": func(string) latchd.Option { return latchd.NoPreempt() },
	"also":       func(value string) latchd.Option { return latchd.Also(value) },
	"again":      func(string) latchd.Option { return latchd.OnRetry(func(err error) { log.Print(err) }) },
}

type job struct {
	verb, name string
	ctx        context.Context
	cancel     context.CancelFunc
	done       chan struct{}
	grant      atomic.Pointer[latchd.Grant]
	has        map[string]bool
	steps      int
	linger     time.Duration
	isFinished bool
}

func (j *job) recordAt(at time.Duration, words ...any) {
	fmt.Println(append([]any{int64(at), j.name}, words...)...)
}

func (j *job) record(words ...any) { j.recordAt(now(), words...) }

// succeeds records the error of a call.
func (j *job) succeeds(err error) bool {
	var known *latchd.Error
	switch {
	case err == nil || err == errFailure || j.ctx.Err() != nil:
	case errors.As(err, &known):
		kind, isListed := kinds[known.Kind]
		if !isListed {
			kind = "refused"
		}
		j.record("error", kind, strings.ReplaceAll(known.Message, "\n", " "))
	default:
		j.record("crash an error without a kind:", strconv.Quote(err.Error()))
	}
	return err == nil
}

func (j *job) takePart(latch, ttl string, words []string) {
	options := []latchd.Option{latchd.TTL(ms(ttl)), latchd.Participant(j.name)}
	for _, word := range words {
		key, value, _ := strings.Cut(word, "=")
		j.has[key] = true
		if option := libraryOptions[key]; option != nil {
			options = append(options, option(value))
		} else if key == "steps" {
			j.steps = number(value)
		} else if key == "linger" {
			j.linger = ms(value)
		}
	}
	current := client.Load
	if j.has["own"] {
		own := must(latchd.New(latchd.Config{}))
		current = func() *latchd.Client { return own }
	}
	for {
		if j.verb == "elect" {
			j.succeeds(current().Elect(j.ctx, latch, j.work, options...))
		} else if grant, err := current().Acquire(j.ctx, latch, options...); j.succeeds(err) {
			j.work(grant.Context(), grant)
			grant.Release()
		}
		j.record("released")
		if !j.has["again"] || j.isFinished || j.ctx.Err() != nil {
			return
		}
		time.Sleep(step)
	}
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}

func (j *job) work(ctx context.Context, grant *latchd.Grant) error {
	j.grant.Store(grant)
	begin := []any{"begin"}
	for _, part := range grant.Parts() {
		begin = append(begin, part.Name, part.Slot, part.Token)
	}
	j.record(begin...)
	defer j.record("end")
	lost, draining := ctx.Done(), grant.Draining()
	for done := 0; j.steps == 0 || done < j.steps; done++ {
		at, isSignalled := now(), isClosed(lost) || j.verb != "elect" && j.ctx.Err() != nil
		if isClosed(draining) {
			draining = nil
			if j.record("draining"); j.verb == "elect" || j.has["yields"] {
				time.Sleep(j.linger)
				return nil
			}
		}
		if isSignalled {
			var loss *latchd.Error
			if j.record("lost"); errors.As(grant.Err(), &loss) {
				j.record("cause", loss.Reason, time.Since(grant.Deadline()).Milliseconds())
			}
			time.Sleep(j.linger)
			return nil
		}
		if j.steps > 0 && (done == 0 || !j.has["listens"]) && grant.Err() == nil {
			j.recordAt(at, "step", int64(at+time.Until(grant.Deadline())))
		} else if j.steps > 0 {
			j.recordAt(at, "work")
		}
		if j.steps > 0 {
			time.Sleep(step)
			continue
		}
		select {
		case <-lost:
		case <-draining:
		case <-j.ctx.Done():
		}
	}
	if j.isFinished = true; j.has["fails"] {
		return errFailure
	}
	return nil
}

func (j *job) show(latch latchd.Latch) error {
	holder := latchd.Holder{Name: "-"}
	if len(latch.Holders) > 0 {
		holder = latch.Holders[0]
	}
	if holder.Value == "" {
		holder.Value = "-"
	}
	j.record("state", holder.Name, holder.Token, holder.Value)
	return nil
}

// atOnce returns the number of calls that have succeeded.
func atOnce(calls int, call func(int) error) int64 {
	var all sync.WaitGroup
	var count atomic.Int64
	for index := 0; index < calls; index++ {
		all.Add(1)
		go func(index int) {
			defer all.Done()
			if call(index) == nil {
				count.Add(1)
			}
		}(index)
	}
	all.Wait()
	return count.Load()
}

func (j *job) perform(words []string) {
	var count int64
	switch j.verb {
	case "take", "lock", "elect":
		j.takePart(words[0], words[1], words[2:])
	case "get":
		if latch, err := client.Load().Get(j.ctx, words[0]); j.succeeds(err) {
			j.show(latch)
		}
	case "observe":
		j.succeeds(client.Load().Observe(j.ctx, words[0], j.show))
	case "close":
		client.Swap(must(latchd.New(latchd.Config{}))).Close()
	case "fork":
		count = atOnce(10, func(int) error { return exec.Command("true").Run() })
	case "burst":
		count = atOnce(number(words[0]), func(index int) error {
			latch := fmt.Sprint(j.name, "-", index%number(words[1]))
			grant, err := client.Load().Acquire(j.ctx, latch, latchd.TTL(ms(words[2])), latchd.Participant(j.name))
			if err != nil {
				return err
			}
			return grant.Release()
		})
	default:
		j.record("crash the command", j.verb, "is not known")
	}
	j.record("done", count)
	close(j.done)
}

func main() {
	client.Store(must(latchd.New(latchd.Config{})))
	jobs := map[string]*job{}
	all, cancelAll := context.WithCancel(context.Background())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		switch j := jobs[words[1]]; words[0] {
		case "program":
			(&job{name: words[1]}).program(words[2], words[3], words[4], words[5], words[6])
			return
		case "check":
			if grant := j.grant.Load(); grant != nil && grant.Err() == nil {
				j.record("valid", time.Until(grant.Deadline()).Milliseconds())
			} else {
				j.record("invalid")
			}
		case "publish":
			go func() {
				if j.succeeds(j.grant.Load().Publish(all, words[2])) {
					j.record("published")
				}
			}()
		case "cancel":
			go func() {
				j.cancel()
				<-j.done
				j.record("cancelled")
			}()
		default:
			j = &job{verb: words[0], name: words[1], done: make(chan struct{}), has: map[string]bool{}}
			j.ctx, j.cancel = context.WithCancel(all)
			jobs[j.name] = j
			go j.perform(words[2:])
		}
	}
	cancelAll()
	for _, j := range jobs {
		<-j.done
	}
	client.Load().Close()
}
