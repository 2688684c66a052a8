package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A neighbour holds many latches under five leases, and does the heaviest things that the limits
// allow. With a million latches each lease is as large as a lease may be.
type neighbour struct {
	node   *node
	leases [5]uint64
}

// neighbours reads the name of a deed from each line of the input, does it, and prints a line.
func neighbours() {
	b := &neighbour{node: dialLatchd(endpoint(0))}
	for number := range b.leases {
		b.fill(number)
	}
	deeds := map[string]func(){
		"revoke": b.revoke, "expire": b.expire, "queue": b.queue, "observe": b.observe, "list": b.list,
		"transact": transact,
	}
	begin()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		deed := deeds[lines.Text()]
		if deed == nil {
			log.Fatalf("there is no deed %q", lines.Text())
		}
		deed()
		report(figures{"done": lines.Text()})
	}
}

func (b *neighbour) newClient() *leaseClient {
	c, err := leaseConnection{b.node}.newClient("neighbour")
	check(err)
	return c.(*leaseClient)
}

// fill acquires a fifth of the latches under a new lease. It waits for those that are still held.
func (b *neighbour) fill(number int) {
	lease := b.newClient().lease
	b.leases[number] = lease
	each(*clients/len(b.leases), 512, func(latch int) {
		for {
			c := leaseClient{node: b.node, name: "neighbour", lease: lease, request: uint64(latch)}
			_, err := c.acquire(fmt.Sprintf("order-%d-%d", number, latch), func() {})
			if !isRefusal(err, "overloaded") {
				check(err)
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

func (b *neighbour) revoke() {
	check((&leaseClient{node: b.node, lease: b.leases[0]}).close())
	b.fill(0)
}

func (b *neighbour) expire() {
	b.node.forget(b.leases[1])
	b.fill(1)
}

// crowd opens as many streams as one connection may have, or fewer beside few latches. It reads the
// first response of each. The function that it returns closes them.
func crowd(method string, request func(number int) message) (end func()) {
	n, count := dialLatchd(endpoint(0)), *clients/60+1
	if count > 16_000 {
		count = 16_000
	}
	each(count, 64, func(number int) {
		stream, err := n.start(method, request(number))
		check(err)
		var first message
		if err := stream.RecvMsg(&first); err != nil {
			check(explain(method, err, stream.Trailer()))
		}
		// The stream ends with an error when its lease or its connection does.
		go func() { _, _ = finish(method, stream) }()
	})
	return func() { check(n.link.Close()) }
}

// queue fills the queue of a held latch with waiters that want their position, and ends them at once.
func (b *neighbour) queue() {
	waiter := b.newClient()
	defer crowd("Acquire", func(number int) message {
		return acquireRequest(waiter.lease, uint64(number+1), "order-4-0", "waiter").number(7, 1)
	})()
	time.Sleep(*duration / 2)
	check(waiter.close())
	time.Sleep(*duration / 2)
}

// observe passes a latch on as fast as it can, before a crowd of observers.
func (b *neighbour) observe() {
	defer crowd("Observe", func(int) message { return newMessage().nested(1, latchName("observed")) })()
	holder := b.newClient()
	repeat(1, func(int) {
		_, err := holder.acquire("observed", func() {})
		check(err)
		check(holder.release())
	})
	check(holder.close())
}

// list asks for the largest pages, and for all names. A node may refuse these as overload.
func (b *neighbour) list() {
	repeat(64, func(worker int) {
		path, request := "/latchd.v1.Cluster/ListLatches", newMessage().number(3, 1000)
		if worker%2 == 0 {
			path, request = "/atomix.primitive.PrimitiveService/GetPrimitives", newMessage()
		}
		var response message
		if err := b.node.link.Invoke(context.Background(), path, &request, &response); status.Code(err) != codes.ResourceExhausted {
			check(err)
		}
	})
}

// transact writes and reads 128 long keys with each call, or fewer beside few latches. Their bytes
// soon cause snapshots.
func transact() {
	link, background := dialEtcd(endpoint(0)), context.Background()
	lease, err := link.Grant(background, 3600)
	check(err)
	long := strings.Repeat("x", 1000)
	var puts []clientv3.Op
	for number := 0; number < 128 && number <= *clients/500; number++ {
		puts = append(puts, clientv3.OpPut(long+strconv.Itoa(number), long, clientv3.WithLease(lease.ID)))
	}
	repeat(16, func(int) {
		_, err := link.Txn(background).Then(puts...).Commit()
		check(err)
		_, err = link.Get(background, long, clientv3.WithPrefix())
		check(err)
	})
	_, err = link.Revoke(background, lease.ID)
	check(err)
	check(link.Close())
}

// repeat lets each worker call work again and again, for the time of the measurement.
func repeat(workers int, work func(worker int)) {
	began := time.Now()
	each(workers, workers, func(worker int) {
		for time.Since(began) < *duration {
			work(worker)
		}
	})
}
