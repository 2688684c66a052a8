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

func init() { program = (*job).program }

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
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	own := client.Load()
	defer own.Close()
	go func() {
		awaitFile("close", func() {})
		j.record("closing")
		own.Close()
	}()
	block := own.WithLatch
	if form == "elect" {
		block = own.Elect
	}
	err := block(ctx, latch, func(ctx context.Context, grant *latchd.Grant) error {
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
	}, latchd.TTL(ms(ttl)), latchd.Participant(j.name))
	if err != nil {
		log.Fatal(err)
	}
}
