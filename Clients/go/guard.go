package latchd

import (
	"fmt"
	"os"
	"time"
)

// A ticket lets `latchctl guard` end a lease when this process has died. Its methods need c.mu.
type ticket struct {
	// socket is empty if there is nothing to tell.
	socket, name string
	expiry       *time.Timer
}

func (t *ticket) register(text string) {
	if socket := os.Getenv("LATCHD_GUARD"); socket != "" && text != "" {
		t.socket, t.name = socket, fmt.Sprintf("%d %s", os.Getpid(), text)
		tellGuard(socket, t.name+"\n")
	}
}

// end says that the lease is over in the cluster.
func (t *ticket) end() {
	if t.socket != "" && (t.expiry == nil || t.expiry.Stop()) {
		tellGuard(t.socket, t.name+" ended\n")
	}
	t.socket = ""
}

// expire follows the last renewal. Until the lease runs out, work may still crash under it.
func (t *ticket) expire(ttl time.Duration) {
	if t.socket != "" {
		// The copy needs no lock, and keeps no client alive.
		copied := *t
		t.expiry = time.AfterFunc(ttl, copied.end)
	}
}
