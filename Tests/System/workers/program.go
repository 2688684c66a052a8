package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	latchd "example.com/latchd"
)

// program is the README's program, with one long step.
func (j *job) program(latch, ttl, form, ending, folder string) {
	awaitFile := func(name string, each func()) {
		for {
			if _, err := os.Stat(filepath.Join(folder, name)); err == nil {
				return
			}
			each()
			time.Sleep(2 * step)
		}
	}
	work := func(ctx context.Context, grant *latchd.Grant, stop func()) error {
		j.record("begin", latch, grant.Slot, grant.Token)
		defer j.record("end")
		limited, cancel := context.WithTimeout(ctx, step)
		defer cancel()
		if ending == "cancel" {
			stop()
		}
		awaitFile("end", func() { j.record("work") })
		if ending == "panic" {
			panic(errFailure)
		}
		return map[string]error{"error": errFailure, "timeout": limited.Err()}[ending]
	}
	client := client.Load()
	go func() {
		awaitFile("close", func() {})
		j.record("closing")
		client.Close()
	}()
	block := client.WithLatch
	if form == "elect" {
		block = client.Elect
	}
	defer client.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := block(ctx, latch, func(ctx context.Context, grant *latchd.Grant) error {
		err := work(ctx, grant, stop)
		return err
	}, latchd.TTL(ms(ttl)), latchd.Participant(j.name))
	if err != nil {
		log.Fatal(err)
	}
}
