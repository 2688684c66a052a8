//go:build unix

package latchdtest

import (
	"context"
	"testing"
	"time"

	"example.com/latchd"
)

func hold(t *testing.T, ttl time.Duration) (*Server, *latchd.Grant) {
	t.Parallel()
	server := Start(t)
	grant, err := server.Client().Acquire(context.Background(), "job", latchd.TTL(ttl), latchd.Participant("a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = grant.Release() })
	return server, grant
}

func TestDrainLeavesTheGrantValid(t *testing.T) {
	server, grant := hold(t, time.Minute)
	server.Drain("job", time.Hour)
	<-grant.Draining()
	if grant.Err() != nil || server.Holder("job") != "a" {
		t.Fatal(grant.Err())
	}
}

func TestExpiryFreesTheLatch(t *testing.T) {
	server, grant := hold(t, 2*time.Second)
	server.Expire("job")
	if grant.Err() == nil {
		t.Fatal("the grant has outlived its lease")
	}
	next, err := server.Client().TryAcquire(context.Background(), "job")
	if err != nil || next.Token <= grant.Token {
		t.Fatal(next, err)
	}
	_ = next.Release()
}

func TestAStoppedClusterConfirmsNothing(t *testing.T) {
	server, grant := hold(t, 2*time.Second)
	server.Stop()
	<-grant.Context().Done()
	server.Resume()
	next, err := server.Client().Acquire(context.Background(), "job")
	if err != nil || next.Token <= grant.Token {
		t.Fatal(next, err)
	}
	_ = next.Release()
}
