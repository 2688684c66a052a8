//go:build !linux

package latchd

import "time"

var (
	start = time.Now()
	clock wallAidedClock
)

func now() instant {
	t := time.Now()
	return clock.read(t.Sub(start), t.Round(0).Sub(start))
}
