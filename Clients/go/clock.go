package latchd

import (
	"math/rand"
	"sync"
	"time"
)

// An instant is a reading of now(), a clock that goes on while the machine sleeps. Go's own
// monotonic clock and its timers may stop then, and a holder would outlive its lease.
type instant = time.Duration

// A wallAidedClock advances by the larger of the monotonic and the wall clock's step. Only the wall
// clock shows a sleep on every system. If it is set forward, a grant ends early, which is safe.
type wallAidedClock struct {
	mu              sync.Mutex
	monotonic, wall time.Duration
	slept           time.Duration
}

func (c *wallAidedClock) read(monotonic, wall time.Duration) instant {
	// Smaller differences are noise, and their sum would make the clock fast.
	const noise = 10 * time.Millisecond
	c.mu.Lock()
	defer c.mu.Unlock()
	if gap := (wall - c.wall) - (monotonic - c.monotonic); gap > noise {
		c.slept += gap
	}
	c.monotonic, c.wall = monotonic, wall
	return monotonic + c.slept
}

func least(a, b time.Duration) time.Duration {
	if a < b {
		return a
	}
	return b
}

func most(a, b time.Duration) time.Duration {
	if a > b {
		return a
	}
	return b
}

// milliseconds rounds up, so that a short time does not become "none".
func milliseconds(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64((d-1)/time.Millisecond) + 1
}

// random returns a number below n. The shared source has the same seed in every process of Go 1.19.
func random(n int64) int64 {
	dice.Lock()
	defer dice.Unlock()
	return dice.Int63n(n)
}

var dice = struct {
	sync.Mutex
	*rand.Rand
}{Rand: rand.New(rand.NewSource(time.Now().UnixNano()))}

// backoff returns a pause that doubles with each round. Jitter shortens it by up to a half.
func backoff(round int, longest time.Duration) time.Duration {
	bound := least(50*time.Millisecond, longest)
	for ; round > 0 && bound < longest; round-- {
		bound *= 2
	}
	return jitter(least(bound, longest))
}

func jitter(bound time.Duration) time.Duration {
	return bound/2 + time.Duration(random(int64(bound/2)+1))
}
