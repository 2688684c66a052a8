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

// renew measures single renewals, with a pause before each.
func renew() {
	once := renewer()
	// The first renewal also opens the stream.
	check(once())
	var times []time.Duration
	for began := begin(); time.Since(began) < *duration; {
		time.Sleep(250 * time.Millisecond)
		sent := time.Now()
		check(once())
		times = append(times, time.Since(sent))
	}
	report(figures{"p50_ms": quantile(times, 0.5), "max_ms": quantile(times, 1)})
	awaitEndOfInput()
}

// tails measures lone renewals and lone writes in turn, so that both meet the same disks.
func tails() {
	n, once := dialLatchd(endpoint(0)), renewer()
	lease, err := n.grantLease()
	check(err)
	// The release of an unknown request is one entry, and changes no latch.
	write := func() error {
		_, err := n.call("Release", leaseID(lease).number(2, 1))
		return err
	}
	check(once())
	check(write())
	var times [2][]time.Duration
	begin()
	for len(times[1]) < *clients {
		for kind, call := range []func() error{once, write} {
			// The nodes fall idle, and the call comes at any time between two heartbeats.
			time.Sleep(time.Duration(rand.Int63n(int64(2 * time.Millisecond))))
			sent := time.Now()
			check(call())
			times[kind] = append(times[kind], time.Since(sent))
		}
	}
	report(figures{
		"renewal_p50_ms": quantile(times[0], 0.5), "renewal_max_ms": quantile(times[0], 1),
		"write_p50_ms": quantile(times[1], 0.5), "write_max_ms": quantile(times[1], 1),
	})
	awaitEndOfInput()
}

func renewer() func() error {
	var once func() message
	switch *system {
	case "etcd":
		return dialEtcd(endpoint(0)).renewer()
	case "acquire":
		n := dialLatchd(endpoint(0))
		lease, err := n.grantLease()
		check(err)
		once = n.renewer(leasesField, leaseID(lease))
	case "join":
		n := dialLatchd(endpoint(0))
		session, err := n.openSession(prefix + "renewed")
		check(err)
		once = n.renewer(sessionsField, session)
	default:
		log.Fatalf("%s has no call that renews", *system)
	}
	return func() error {
		if state := once().numberAt(2); state != stateAlive {
			return fmt.Errorf("a renewal ended in state %d", state)
		}
		return nil
	}
}

// hold acquires many latches on one connection, with a lease for each 100,000. At the end of the
// input it revokes the first lease, and prints a third line with the time of that.
func hold() {
	const perLease = 100_000
	n := dialLatchd(endpoint(0))
	ids := make([]uint64, (*clients+perLease-1)/perLease)
	for number := range ids {
		lease, err := n.keptLease()
		check(err)
		ids[number] = lease
	}
	began := begin()
	each(*clients, 512, func(number int) {
		c := leaseClient{node: n, name: "holder", lease: ids[number/perLease], request: uint64(number % perLease)}
		_, err := c.acquire("order-"+strconv.Itoa(number), func() { log.Fatalf("latch %d is not free", number) })
		check(err)
		if *releases {
			check(c.release())
		}
	})
	report(figures{"seconds": time.Since(began).Seconds()})
	awaitEndOfInput()
	began = time.Now()
	check((&leaseClient{node: n, lease: ids[0]}).close())
	report(figures{"revoke_ms": time.Since(began).Seconds() * 1e3})
}

// idle gives each client a lock, and then only renews until the input ends.
func idle() {
	all := connectClients()
	each(len(all), 64, func(number int) {
		_, err := all[number].acquire(prefix+"held-"+strconv.Itoa(number), func() {})
		check(err)
	})
	begin()
	awaitEndOfInput()
	report(figures{})
}

// holders holds latches until the input ends, each with a lease and a connection of its own. A
// holder has lost its latch if the cluster says so, or if its deadline passes before a renewal
// is confirmed. Unlike the other modes, it prints its result after the end of the input.
func holders() {
	var holding, running sync.WaitGroup
	var stopped atomic.Bool
	var lost atomic.Int64
	var mutex sync.Mutex
	var times []time.Duration
	holding.Add(*clients)
	running.Add(*clients)
	for number := 0; number < *clients; number++ {
		go func(number int) {
			defer running.Done()
			n := dialLatchd(endpoint(number))
			lease, err := n.grantLease()
			check(err)
			c := leaseClient{node: n, name: "holder", lease: lease}
			_, err = c.acquire(prefix+"held-"+strconv.Itoa(number), func() {})
			check(err)
			once := n.renewer(leasesField, leaseID(lease))
			validFor := func(state message) time.Duration { return time.Duration(state.numberAt(3)) * time.Millisecond }
			sent := time.Now()
			deadline := sent.Add(validFor(once()))
			holding.Done()
			// A renewal lasts from its first try until the cluster confirms one.
			var firstTry time.Time
			for last, pause := false, *ttl/3; !last; {
				time.Sleep(time.Until(sent.Add(pause)))
				sent, last = time.Now(), stopped.Load()
				if firstTry.IsZero() {
					firstTry = sent
				}
				state := once()
				mutex.Lock()
				times = append(times, time.Since(firstTry))
				mutex.Unlock()
				if time.Now().After(deadline) || state.numberAt(2) == stateLost || state.numberAt(4) > 0 {
					lost.Add(1)
					return
				}
				// Like the libraries, a holder soon repeats a renewal that was not confirmed.
				pause = *ttl / 20
				if state.numberAt(2) == stateAlive {
					deadline, pause, firstTry = sent.Add(validFor(state)), *ttl/3, time.Time{}
				}
			}
		}(number)
	}
	holding.Wait()
	begin()
	awaitEndOfInput()
	stopped.Store(true)
	running.Wait()
	report(figures{"lost": lost.Load(), "p50_ms": quantile(times, 0.5), "max_ms": quantile(times, 1)})
}

// leases asks for many leases, and renews those that it gets for the time of the measurement.
func leases() {
	var lost atomic.Int64
	var mutex sync.Mutex
	outcomes := map[string]int{}
	nodes := make([]*node, *connections)
	for number := range nodes {
		nodes[number] = dialLatchd(endpoint(number))
		nodes[number].onLoss = func(uint64) { lost.Add(1) }
	}
	begin()
	each(*clients, 128, func(number int) {
		outcome := "granted"
		_, err := nodes[number%len(nodes)].keptLease()
		if why, ok := err.(refusal); ok {
			outcome = why.reason
		} else {
			check(err)
		}
		mutex.Lock()
		outcomes[outcome]++
		mutex.Unlock()
	})
	time.Sleep(*duration)
	report(figures{"outcomes": outcomes, "lost": lost.Load()})
	awaitEndOfInput()
}
