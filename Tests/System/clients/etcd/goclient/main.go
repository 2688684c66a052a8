// Command goclient locks and elects with the concurrency package of etcd's own Go client.
//
//	goclient MODE NAME URL,URL,… CERTIFICATE-FOLDER
//
// An empty folder means no TLS. A broken promise ends the program with status 1.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/pkg/transport"
)

var ctx = context.Background()

func main() {
	// A package of etcd redirects the log.
	log.SetOutput(os.Stderr)
	log.SetFlags(log.Lshortfile)
	modes := map[string]func(name string){
		"turns": turns, "election": election, "vault": vault, "giveup": giveUp,
		"mutex": mutex, "campaign": campaign, "observe": observe,
	}
	if len(os.Args) != 5 || modes[os.Args[1]] == nil {
		log.Fatal("usage: goclient turns|election|vault|giveup|mutex|campaign|observe NAME URL,URL,… CERTIFICATE-FOLDER")
	}
	modes[os.Args[1]](os.Args[2])
}

func expect(isSo bool, what ...any) {
	if !isSo {
		log.Output(2, fmt.Sprintln(what...))
		os.Exit(1)
	}
}

func check(err error) {
	if err != nil {
		log.Output(2, err.Error())
		os.Exit(1)
	}
}

// newSession has a client of its own, which sends its calls to the nodes in turn.
func newSession() *concurrency.Session {
	config := clientv3.Config{Endpoints: strings.Split(os.Args[3], ","), DialTimeout: 30 * time.Second}
	if folder := os.Args[4]; folder != "" {
		files := transport.TLSInfo{
			TrustedCAFile: folder + "/ca.crt", CertFile: folder + "/tls.crt", KeyFile: folder + "/tls.key",
		}
		var err error
		config.TLS, err = files.ClientConfig()
		check(err)
	}
	client, err := clientv3.New(config)
	check(err)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(20))
	check(err)
	return session
}

// turns lets four sessions take turns at one lock. Each line of input is a number of turns. After
// so many more, it prints how many calls have failed since the start.
func turns(name string) {
	var inside, stopped atomic.Bool
	var fence, done, failed atomic.Int64
	// Go never repeats a write by itself.
	repeat := func(call func() error) {
		for err := call(); err != nil; err = call() {
			log.Print(err)
			failed.Add(1)
			time.Sleep(50 * time.Millisecond)
		}
	}
	var all sync.WaitGroup
	for contender := 0; contender < 4; contender++ {
		all.Add(1)
		go func(session *concurrency.Session) {
			defer all.Done()
			mutex := concurrency.NewMutex(session, name)
			for !stopped.Load() {
				repeat(func() error { return mutex.Lock(ctx) })
				expect(!inside.Swap(true), "two holders at once")
				repeat(func() error {
					owned, err := session.Client().Txn(ctx).If(mutex.IsOwner()).Then(clientv3.OpGet(mutex.Key())).Commit()
					if err == nil {
						expect(owned.Succeeded, "the holder is not the owner")
						revision := owned.Responses[0].GetResponseRange().Kvs[0].CreateRevision
						expect(fence.Swap(revision) < revision, "the create revision has not grown:", revision)
					}
					return err
				})
				time.Sleep(5 * time.Millisecond)
				inside.Store(false)
				repeat(func() error { return mutex.Unlock(ctx) })
				done.Add(1)
			}
			select {
			case <-session.Done():
				log.Fatal("a session was lost")
			default:
				check(session.Close())
			}
		}(newSession())
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var more int64
		_, err := fmt.Sscan(input.Text(), &more)
		check(err)
		for goal := done.Load() + more; done.Load() < goal; {
			time.Sleep(10 * time.Millisecond)
		}
		fmt.Println(failed.Load())
	}
	stopped.Store(true)
	all.Wait()
}

func election(name string) {
	sessions := []*concurrency.Session{newSession(), newSession()}
	first, second := concurrency.NewElection(sessions[0], name), concurrency.NewElection(sessions[1], name)
	observer := concurrency.NewElection(newSession(), name)
	_, err := observer.Leader(ctx)
	expect(err == concurrency.ErrElectionNoLeader, "a leader before the first campaign:", err)
	seen := observer.Observe(ctx)
	sees := func(value string) {
		response, isOpen := <-seen
		expect(isOpen && string(response.Kvs[0].Value) == value, "the observer does not see", value, response)
	}

	check(first.Campaign(ctx, "one"))
	sees("one")
	won := make(chan error, 1)
	go func() { won <- second.Campaign(ctx, "two") }()
	check(first.Proclaim(ctx, "one again"))
	sees("one again")
	expect(len(won) == 0, "two leaders")
	former := concurrency.ResumeElection(sessions[0], name, first.Key(), first.Rev())
	check(first.Resign(ctx))
	check(<-won)
	sees("two")
	expect(former.Proclaim(ctx, "late") == concurrency.ErrElectionNotLeader, "a former leader has proclaimed")
	check(sessions[1].Close())
	check(first.Campaign(ctx, "three"))
	sees("three")
}

// vault sends the calls of Vault's `ha_storage "etcd"`.
func vault(name string) {
	active, standby := newSession(), newSession()
	for _, session := range []*concurrency.Session{active, standby} {
		check(session.Client().Sync(ctx))
		expect(len(session.Client().Endpoints()) == 3, "the members are", session.Client().Endpoints())
	}
	lead := func(session *concurrency.Session, value string) {
		mutex := concurrency.NewMutex(session, name)
		check(mutex.Lock(ctx))
		_, err := session.Client().Put(ctx, mutex.Key(), value, clientv3.WithLease(session.Lease()))
		check(err)
	}
	// The prefix has no slash.
	leader := func() (string, int64) {
		found, err := standby.Client().Get(
			ctx, name, clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
		check(err)
		return string(found.Kvs[0].Value), found.Count
	}

	lead(active, "first")
	won := make(chan struct{})
	go func() { lead(standby, "second"); close(won) }()
	for value, count := "", int64(0); count < 2; time.Sleep(10 * time.Millisecond) {
		value, count = leader()
		expect(value == "first", "the leader is", value)
	}
	check(active.Close())
	<-won
	value, count := leader()
	expect(value == "second" && count == 1, "the leader is", value, "of", count)
}

// giveUp waits behind a holder for a second, and must then leave the queue.
func giveUp(name string) {
	session := newSession()
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	mutex := concurrency.NewMutex(session, name)
	err := mutex.Lock(short)
	expect(err != nil && short.Err() != nil, "the wait has ended with", err)
	// The second Unlock deletes the key "\x00".
	check(mutex.Unlock(ctx))
	check(mutex.Unlock(ctx))
}
