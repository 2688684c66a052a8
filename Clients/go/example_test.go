package latchd_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"example.com/latchd"
)

// connect reads LATCHCTL_ENDPOINTS and LATCHCTL_TLS.
func connect() *latchd.Client {
	client, err := latchd.New(latchd.Config{})
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func ExampleClient_WithLatch() {
	client := connect()
	defer client.Close()

	err := client.WithLatch(context.Background(), "export", func(ctx context.Context, grant *latchd.Grant) error {
		// Pass ctx and grant.Token to the store here.
		return errors.New("the store is full")
	}, latchd.Wait(30*time.Second))
	fmt.Println(err)
	// Output: the store is full
}

func ExampleClient_Acquire() {
	client := connect()
	defer client.Close()

	grant, err := client.Acquire(context.Background(), "report", latchd.Wait(30*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer grant.Release()

	for page := 1; page <= 2 && grant.Err() == nil; page++ {
		// Pass grant.Context() and grant.Token to the store here.
		fmt.Println("page", page)
	}
	// Output:
	// page 1
	// page 2
}

func ExampleClient_TryAcquire() {
	client := connect()
	defer client.Close()

	for _, name := range []string{"ada", "bob"} {
		grant, err := client.TryAcquire(context.Background(), "migration", latchd.Participant(name))
		if errors.Is(err, latchd.ErrBusy) {
			fmt.Println(err)
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		defer grant.Release()
		fmt.Println(name, "migrates")
	}
	// Output:
	// ada migrates
	// latchd: busy: the latch "migration" is held by "ada"
}

func ExampleClient_Elect() {
	client := connect()
	defer client.Close()
	// A service would use signal.NotifyContext.
	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()

	err := client.Elect(ctx, "mail-worker", func(ctx context.Context, grant *latchd.Grant) error {
		fmt.Println("in charge")
		shutDown()
		<-ctx.Done()
		return ctx.Err()
	}, latchd.TTL(5*time.Second), latchd.OnRetry(func(err error) { log.Print(err) }))
	fmt.Println(err)
	// Output:
	// in charge
	// context canceled
}

func ExampleClient_Observe() {
	client := connect()
	defer client.Close()
	ctx := context.Background()

	grant, err := client.Acquire(ctx, "primary", latchd.Participant("db-1"), latchd.Value("10.0.0.7:5432"))
	if err != nil {
		log.Fatal(err)
	}
	defer grant.Release()

	vacant := errors.New("no primary")
	err = client.Observe(ctx, "primary", func(latch latchd.Latch) error {
		if len(latch.Holders) == 0 {
			return vacant
		}
		fmt.Println(latch.Holders[0].Name, "is at", latch.Holders[0].Value)
		return grant.Release()
	})
	fmt.Println(err)
	// Output:
	// db-1 is at 10.0.0.7:5432
	// no primary
}

func ExampleSlots() {
	client := connect()
	defer client.Close()
	ctx := context.Background()

	for _, name := range []string{"ada", "bob"} {
		grant, err := client.Acquire(ctx, "encoders", latchd.Slots(2), latchd.Participant(name))
		if err != nil {
			log.Fatal(err)
		}
		defer grant.Release()
	}
	latch, err := client.Get(ctx, "encoders")
	if err != nil {
		log.Fatal(err)
	}
	for _, holder := range latch.Holders {
		fmt.Println(holder.Name, "has slot", holder.Slot)
	}
	// Output:
	// ada has slot 0
	// bob has slot 1
}

func ExampleMinInterval() {
	client := connect()
	defer client.Close()

	for machine := 1; machine <= 2; machine++ {
		err := client.WithLatch(context.Background(), "nightly", func(context.Context, *latchd.Grant) error {
			fmt.Println("machine", machine, "runs the job")
			return nil
		}, latchd.MinInterval(20*time.Hour), latchd.NoPreempt())
		if errors.Is(err, latchd.ErrSkipped) {
			fmt.Println("machine", machine, "skips the job")
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// machine 1 runs the job
	// machine 2 skips the job
}

func ExampleAlso() {
	client := connect()
	defer client.Close()
	ctx := context.Background()

	grant, err := client.Acquire(ctx, "orders", latchd.Also("stock"), latchd.Participant("ada"))
	if err != nil {
		log.Fatal(err)
	}
	defer grant.Release()
	for _, part := range grant.Parts() {
		fmt.Println(part.Name, "has a token:", part.Token > 0)
	}
	_, err = client.TryAcquire(ctx, "prices", latchd.Also("stock"), latchd.Shared())
	fmt.Println(err)
	// Output:
	// orders has a token: true
	// stock has a token: true
	// latchd: busy: the latch "stock" is held by "ada"
}
