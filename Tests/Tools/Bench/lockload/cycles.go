package main

import (
	"fmt"
	"log"
	"math/rand"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// A guard stands for the resource that a lock protects.
type guard struct {
	inside atomic.Bool
	token  atomic.Uint64
}

// use fails if another holder is inside, or if the token is not above all earlier ones.
func (g *guard) use(token uint64, work time.Duration) error {
	if g.inside.Swap(true) {
		return fmt.Errorf("two holders at once, the second with token %d", token)
	}
	if last := g.token.Swap(token); token <= last {
		return fmt.Errorf("token %d follows token %d", token, last)
	}
	time.Sleep(work)
	g.inside.Store(false)
	return nil
}

// A race is the state that the clients of one run share.
type race struct {
	shared guard
	// The time for which a holder keeps the lock, in nanoseconds.
	work    atomic.Int64
	done    atomic.Int64
	stopped atomic.Bool
	// Closed after stopped is set.
	over chan struct{}
	// The times from a call to its grant.
	mutex sync.Mutex
	waits []time.Duration
	// Receives a value from each client that stops. Such a client keeps its lock.
	parked chan struct{}
}

// takeWaits returns the times of the acquisitions since its last call.
func (r *race) takeWaits() []time.Duration {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	waits := r.waits
	r.waits = nil
	return waits
}

// pause waits for a client's next cycle, and returns the moment at which that was due. The moments
// are random, and do not depend on the answers. So a client that is late catches up.
func (r *race) pause(last time.Time) time.Time {
	due := last.Add(time.Duration(rand.ExpFloat64() * float64(*clients) / *rate * float64(time.Second)))
	select {
	case <-time.After(time.Until(due)):
	case <-r.over:
	}
	return due
}

// run closes started when the client has queued or held for the first time.
func (r *race) run(number int, c client, started chan struct{}) {
	var once sync.Once
	queued := func() { once.Do(func() { close(started) }) }
	own := prefix + "order-" + strconv.Itoa(number)
	lock, resource := own, &guard{}
	if *names == "one" {
		lock, resource = prefix+"order", &r.shared
	}
	for cycle, due := 0, time.Now(); ; cycle++ {
		if *rate > 0 {
			queued()
			due = r.pause(due)
		}
		if *names == "new" {
			lock, resource = own+"-"+strconv.Itoa(cycle), &guard{}
		}
		called := time.Now()
		token, err := c.acquire(lock, queued)
		wait := time.Since(called)
		check(err)
		if r.stopped.Load() {
			r.parked <- struct{}{}
			return
		}
		queued()
		check(resource.use(token, time.Duration(r.work.Load())))
		check(c.release())
		r.done.Add(1)
		r.mutex.Lock()
		r.waits = append(r.waits, wait)
		r.mutex.Unlock()
	}
}

// cycles counts how often the clients acquire and release a lock.
func cycles() {
	if *names != "own" && *names != "new" && *names != "one" {
		log.Fatal("-names must be own, new or one")
	}
	watchOtherKeys(*watches)
	holdSlots(*slots - 1)
	all := connectClients()
	r := race{parked: make(chan struct{}, len(all)), over: make(chan struct{})}
	// Holders stay for a moment at first. Otherwise a second holder would hardly ever meet one.
	r.work.Store(int64(time.Millisecond))
	time.AfterFunc(*warmUp/2, func() { r.work.Store(0) })
	limit := time.AfterFunc(2*time.Minute, func() { log.Fatal("some clients have not queued after 2 minutes") })
	// A larger crowd queues bit by bit, because a node may refuse it as overload.
	width := len(all)
	if width > 1000 {
		width = 64
	}
	warm := time.After(*warmUp / 2)
	each(len(all), width, func(number int) {
		started := make(chan struct{})
		go r.run(number, all[number], started)
		<-started
	})
	<-warm
	limit.Stop()
	time.Sleep(*warmUp / 2)

	r.takeWaits()
	began, before := begin(), r.done.Load()
	time.Sleep(*duration)
	// ZooKeeper can stand still for a whole round. That is a result, and no failure of the benchmark.
	for *system == "zookeeper" && r.done.Load() == before && time.Since(began) < time.Minute {
		time.Sleep(*duration)
	}
	total, seconds, waits := r.done.Load(), time.Since(began).Seconds(), r.takeWaits()
	if total == before {
		log.Fatal("no cycle has ended")
	}
	report(figures{
		"cycles": total - before, "seconds": seconds, "all_cycles": total,
		"p50_ms": quantile(waits, 0.5), "p99_ms": quantile(waits, 0.99),
	})
	r.stopped.Store(true)
	close(r.over)
	<-r.parked
	for count := 1; count < len(all) && *names != "one"; count++ {
		<-r.parked
	}

	awaitEndOfInput()
	ending.Store(true)
	each(len(all), 64, func(number int) {
		if err := all[number].close(); err != nil {
			log.Fatal(err)
		}
	})
}

func connectClients() []client {
	count := *connections
	if count > *clients {
		count = *clients
	}
	links, all := make([]connection, count), make([]client, *clients)
	each(count, 32, func(number int) { links[number] = systems[*system](endpoint(number)) })
	each(len(all), 64, func(number int) {
		c, err := links[number%count].newClient("client-" + strconv.Itoa(number))
		check(err)
		all[number] = c
	})
	return all
}
