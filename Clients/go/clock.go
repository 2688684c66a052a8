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

// milliseconds rounds up, so that a short time does not become "none".
func milliseconds(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64((d-1)/time.Millisecond) + 1
}

// dice returns a number from 0 to 1. The shared source has the same seed in every process of Go 1.19.
func dice() float64 {
	source.Lock()
	defer source.Unlock()
	return source.Float64()
}

var source = struct {
	sync.Mutex
	*rand.Rand
}{Rand: rand.New(rand.NewSource(time.Now().UnixNano()))}
