// The Go worker. workers.py has its commands, and checker.py its records.
package main

import (
	"bufio"
	"context"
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

const step, lastStep = 50 * time.Millisecond, 200 * time.Millisecond

var client atomic.Pointer[latchd.Client]

func now() time.Duration {
	const clockBoottime = 7
	var at syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&at)), 0)
	return time.Duration(at.Nano())
}

func record(at time.Duration, job string, words ...any) {
	fmt.Println(append([]any{int64(at), job}, words...)...)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func number(text string) int { return must(strconv.Atoi(text)) }

func ttl(text string) latchd.Option {
	return latchd.TTL(time.Duration(number(text)) * time.Millisecond)
}

// worker_modes.go replaces these. Without it the worker builds with a released package, which has no modes.
var (
	modes    = func([]string) []latchd.Option { return nil }
	draining = func(*latchd.Grant) <-chan struct{} { return nil }
	further  = func(*latchd.Grant) []any { return nil }
)

// stop returns the record for the end of the work, or "" if it goes on.
func stop(grant *latchd.Grant, lost <-chan struct{}, isCancelled bool) (word string) {
	select {
	case <-lost:
		word = "lost"
	default:
		if isCancelled {
			word = "lost"
		}
	}
	select {
	case <-draining(grant):
		return "draining"
	default:
		return word
	}
}

func take(job context.Context, name string, words []string) {
	latch, how, steps, manner := words[0], words[3], number(words[4]), words[5]
	options := []latchd.Option{
		latchd.Slots(number(words[1])), ttl(words[2]), latchd.Participant(name),
		latchd.OnRetry(func(err error) { log.Print(err) }),
	}
	options = append(options, modes(words[6:])...)
	isFinished := false
	work := func(ctx context.Context, grant *latchd.Grant) error {
		record(now(), name, append([]any{"begin", latch, grant.Slot, grant.Token}, further(grant)...)...)
		defer func() { record(now(), name, "end") }()
		lost := ctx.Done()
		for done := 0; done < steps; done++ {
			at := now()
			if word := stop(grant, lost, how != "elect" && job.Err() != nil); word != "" {
				record(now(), name, word)
				time.Sleep(lastStep)
				return nil
			}
			if left := remaining(grant, done == 0 || manner == "checks"); left > 0 {
				record(at, name, "step", int64(at+left))
			} else {
				record(at, name, "work")
			}
			time.Sleep(step)
		}
		isFinished = true
		return nil
	}
	for {
		var err error
		if how == "elect" {
			err = client.Load().Elect(job, latch, work, options...)
		} else if grant, refusal := client.Load().Acquire(job, latch, options...); refusal != nil {
			err = refusal
		} else {
			work(grant.Context(), grant)
			err = grant.Release()
		}
		if err != nil {
			record(now(), name, "error", strconv.Quote(err.Error()))
		}
		record(now(), name, "released")
		if isFinished || job.Err() != nil {
			return
		}
		time.Sleep(step)
	}
}

// remaining is 0 unless the grant is asked, and is valid.
func remaining(grant *latchd.Grant, asks bool) time.Duration {
	if !asks || grant.Err() != nil {
		return 0
	}
	return time.Until(grant.Deadline())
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

func perform(job context.Context, verb, name string, words []string) (count int64) {
	switch verb {
	case "take":
		take(job, name, words)
	case "close":
		client.Swap(must(latchd.New(latchd.Config{}))).Close()
	case "fork":
		count = atOnce(10, func(int) error { return exec.Command("true").Run() })
	case "burst":
		count = atOnce(number(words[0]), func(index int) error {
			latch := fmt.Sprint(name, "-", index%number(words[1]))
			grant, err := client.Load().Acquire(job, latch, ttl(words[2]), latchd.Participant(name))
			if err != nil {
				return err
			}
			return grant.Release()
		})
	}
	return count
}

func main() {
	client.Store(must(latchd.New(latchd.Config{})))
	cancels := map[string]context.CancelFunc{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if words[0] == "cancel" {
			cancels[words[1]]()
			continue
		}
		job, cancel := context.WithCancel(context.Background())
		cancels[words[1]] = cancel
		go func() {
			count := perform(job, words[0], words[1], words[2:])
			record(now(), words[1], "done", count)
		}()
	}
}
