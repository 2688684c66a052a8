// Command runner performs the commands of the client scenarios with the Go package.
// Tests/Tools/Clients/README.md describes the protocol.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"example.com/latchd"
)

// A task is a command that lasts until its release.
type task struct {
	id    string
	stop  context.CancelFunc
	done  chan struct{}
	grant atomic.Pointer[latchd.Grant]
}

var client *latchd.Client

func main() {
	var err error
	if client, err = latchd.New(latchd.Config{}); err != nil {
		log.Fatal(err)
	}
	tasks := map[string]*task{}
	var running sync.WaitGroup
	start := func(work func()) {
		running.Add(1)
		go func() {
			defer running.Done()
			work()
		}()
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Split(lines.Text(), " ")
		id, arguments := words[1], words[2:]
		t := tasks[id]
		switch words[0] {
		case "check":
			t.check()
		case "publish":
			start(func() { t.publish(arguments[0]) })
		case "release":
			start(func() {
				t.stop()
				<-t.done
				fmt.Println(id, "released")
			})
		default:
			command := commands[words[0]]
			ctx, stop := context.WithCancel(context.Background())
			t = &task{id: id, stop: stop, done: make(chan struct{})}
			tasks[id] = t
			start(func() {
				defer close(t.done)
				if err := command(t, ctx, arguments[0], arguments[1:]); ctx.Err() == nil {
					t.fail(err)
				}
			})
		}
	}
	for _, t := range tasks {
		t.stop()
	}
	running.Wait()
	client.Close()
}

var commands = map[string]func(t *task, ctx context.Context, latch string, words []string) error{
	"take": (*task).take, "elect": (*task).elect, "get": (*task).get, "observe": (*task).observe,
}

func numbers(words []string) (all []int) {
	for _, word := range words {
		number, err := strconv.Atoi(word)
		if err != nil {
			log.Fatal(err)
		}
		all = append(all, number)
	}
	return all
}

func modes(words []string) (options []latchd.Option) {
	for _, word := range words {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "shared":
			options = append(options, latchd.Shared())
		case "priority":
			options = append(options, latchd.Priority(numbers([]string{value})[0]))
		case "preempt":
			options = append(options, latchd.Preempt(time.Duration(numbers([]string{value})[0])*time.Millisecond))
		case "also":
			options = append(options, latchd.Also(value))
		default:
			log.Fatalf("the option %q is not known", word)
		}
	}
	return options
}

func ms(count int) time.Duration { return time.Duration(count) * time.Millisecond }

func (t *task) take(ctx context.Context, latch string, words []string) error {
	n := numbers(words[:4])
	options := []latchd.Option{
		latchd.Participant(t.id), latchd.TTL(ms(n[0])), latchd.Slots(n[2]), latchd.MinInterval(ms(n[3])),
	}
	if n[1] >= 0 {
		options = append(options, latchd.Wait(ms(n[1])))
	}
	grant, err := client.Acquire(ctx, latch, append(options, modes(words[4:])...)...)
	if err != nil {
		return err
	}
	defer grant.Release()
	t.hold(ctx, grant)
	return nil
}

func (t *task) elect(ctx context.Context, latch string, words []string) error {
	return client.Elect(ctx, latch, func(ctx context.Context, grant *latchd.Grant) error {
		t.hold(ctx, grant)
		return nil
	}, append(modes(words[1:]), latchd.Participant(t.id), latchd.TTL(ms(numbers(words[:1])[0])))...)
}

func (t *task) hold(ctx context.Context, grant *latchd.Grant) {
	t.grant.Store(grant)
	held := []any{t.id, "held"}
	for _, part := range grant.Parts() {
		held = append(held, part.Token, part.Slot)
	}
	fmt.Println(held...)
	select {
	case <-grant.Draining():
	case <-ctx.Done():
	case <-grant.Context().Done():
	}
	select {
	case <-grant.Draining():
		fmt.Println(t.id, "draining")
	default:
	}
	select {
	case <-ctx.Done():
	case <-grant.Context().Done():
	}
	var loss *latchd.Error
	if errors.As(grant.Err(), &loss) {
		fmt.Println(t.id, "lost", loss.Reason, time.Since(grant.Deadline()).Milliseconds())
	}
}

func (t *task) check() {
	if grant := t.grant.Load(); grant != nil && grant.Err() == nil {
		fmt.Println(t.id, "valid", time.Until(grant.Deadline()).Milliseconds())
	} else {
		fmt.Println(t.id, "invalid")
	}
}

func (t *task) publish(value string) {
	if err := t.grant.Load().Publish(context.Background(), value); err != nil {
		t.fail(err)
	} else {
		fmt.Println(t.id, "published")
	}
}

func (t *task) get(ctx context.Context, name string, _ []string) error {
	latch, err := client.Get(ctx, name)
	if err != nil {
		return err
	}
	return t.show(latch)
}

func (t *task) observe(ctx context.Context, name string, _ []string) error {
	return client.Observe(ctx, name, t.show)
}

func (t *task) show(latch latchd.Latch) error {
	holder := latchd.Holder{Name: "-"}
	if len(latch.Holders) > 0 {
		holder = latch.Holders[0]
	}
	if holder.Value == "" {
		holder.Value = "-"
	}
	_, err := fmt.Println(t.id, "state", holder.Name, holder.Token, holder.Value)
	return err
}

var kinds = map[error]string{
	latchd.ErrBusy: "busy", latchd.ErrSkipped: "skipped", latchd.ErrDenied: "denied", latchd.ErrInvalid: "invalid",
	latchd.ErrUnavailable: "unavailable", latchd.ErrMixedClusters: "mixed", latchd.ErrLost: "lost",
	latchd.ErrRefused: "refused",
}

func (t *task) fail(err error) {
	var known *latchd.Error
	if errors.As(err, &known) {
		fmt.Println(t.id, "error", kinds[known.Kind], known.Message)
	} else if err != nil {
		log.Fatalf("%s: an error without a kind: %v", t.id, err)
	}
}
