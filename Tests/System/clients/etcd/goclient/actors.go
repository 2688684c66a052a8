package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3/concurrency"
)

// spreading returns a session whose client takes its next endpoints from each line of the input.
// Its open streams stay where they are.
func spreading() *concurrency.Session {
	session := newSession()
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			session.Client().SetEndpoints(strings.Split(input.Text(), ",")...)
		}
	}()
	return session
}

// contend prints its key when it has won, and leaves at Ctrl-C. Its complaints are those of etcdctl.
func contend(session *concurrency.Session, win func() (string, error), leave func(context.Context) error) {
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	go func() {
		key, err := win()
		check(err)
		// The package also reports a win to a waiter whose lease has ended.
		own, err := session.Client().Get(ctx, key)
		check(err)
		expect(own.Count == 1, "lock lost")
		fmt.Println(key)
	}()
	select {
	case <-session.Done():
		log.Fatal("session expired")
	case <-interrupts:
		short, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		// Go repeats no write, so the end of the lease may have to remove the key.
		log.Print(leave(short), session.Close())
	}
}

func mutex(name string) {
	session := spreading()
	mutex := concurrency.NewMutex(session, name)
	contend(session, func() (string, error) {
		err := mutex.Lock(ctx)
		return mutex.Key(), err
	}, mutex.Unlock)
}

func campaign(name string) {
	session := spreading()
	election := concurrency.NewElection(session, name)
	contend(session, func() (string, error) {
		err := election.Campaign(ctx, "value")
		return election.Key(), err
	}, election.Resign)
}

// observe prints the key of each leader.
func observe(name string) {
	for response := range concurrency.NewElection(spreading(), name).Observe(ctx) {
		fmt.Println(string(response.Kvs[0].Key))
	}
	log.Fatal("the observer has ended")
}
