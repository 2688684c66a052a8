// A worker for several machines, of which one works at a time.
//
//	./run --endpoints 127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403 --name NAME
//
// It writes a line for each step: its fencing token and its name.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"example.com/latchd"
)

func main() {
	host, _ := os.Hostname()
	endpoints := flag.String("endpoints", "", "client addresses (default $LATCHCTL_ENDPOINTS, else those of Config/)")
	tls := flag.String("tls", "", "the directory with your certificate (default $LATCHCTL_TLS)")
	name := flag.String("name", fmt.Sprintf("%s-%d", host, os.Getpid()), "who takes part")
	latch := flag.String("latch", "go-worker", "the latch")
	ttl := flag.Duration("ttl", 5*time.Second, "how long the lease outlives its last renewal")
	flag.Parse()

	// Leave the latch at the end, so that the next worker need not wait for the TTL.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	client, err := latchd.New(latchd.Config{Endpoints: *endpoints, TLS: *tls})
	if err != nil {
		log.Fatal(err)
	}
	err = client.Elect(ctx, *latch, func(ctx context.Context, grant *latchd.Grant) error {
		// Check before every step. A step may still end after the deadline; only the store can
		// refuse its write, by the token (Examples/fencing).
		for ctx.Err() == nil {
			fmt.Printf("%d %s works\n", grant.Token, *name)
			time.Sleep(100 * time.Millisecond)
		}
		fmt.Printf("%d %s stops\n", grant.Token, *name)
		return nil
	}, latchd.Participant(*name), latchd.TTL(*ttl), latchd.OnRetry(func(err error) { log.Print(err) }))
	client.Close()
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}
