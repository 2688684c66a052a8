package main

import (
	"context"
	"io"
	"log"
	"time"

	"github.com/samuel/go-zookeeper/zk"
)

// failover waits for the end of the input, and then prints an empty result as soon as one write
// succeeds. No try waits for an earlier one, so the timeouts and pauses of a client do not count.
func failover() {
	write := leaseGranter(endpoint(0))
	check(write())
	begin()
	awaitEndOfInput()
	written := make(chan struct{})
	for began := time.Now(); time.Since(began) < time.Minute; {
		go func() {
			if write() == nil {
				written <- struct{}{}
			}
		}()
		select {
		case <-written:
			report(figures{})
			return
		case <-time.After(2*time.Millisecond + time.Since(began)/50):
		}
	}
	log.Fatal("no write has succeeded within a minute")
}

// leaseGranter returns a function that asks for a lease or a session. That is one replicated write.
func leaseGranter(address string) func() error {
	switch *system {
	case "etcd":
		link := dialEtcd(address)
		return func() error {
			_, err := link.Grant(context.Background(), int64(ttl.Seconds()))
			return err
		}
	case "zookeeper":
		return func() error {
			link, _, err := zk.Connect([]string{address}, *ttl, zk.WithLogger(log.New(io.Discard, "", 0)),
				zk.WithMaxBufferSize(1024), zk.WithMaxConnBufferSize(1024))
			check(err)
			// The node answers this read from its memory, as soon as the session exists.
			if _, _, err = link.Exists("/"); err != nil {
				link.Close()
			}
			return err
		}
	}
	n := dialLatchd(address)
	return func() error {
		_, err := n.grantLease()
		return err
	}
}
