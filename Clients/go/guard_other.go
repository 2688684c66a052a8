//go:build !linux

package latchd

// Only Linux has a guard.
func tellGuard(socket, line string) {}
