package main

import latchd "example.com/latchd"

// Without this file the worker builds with the package of 0.3.
func init() {
	libraryOptions["no-preempt"] = func(string) latchd.Option { return latchd.NoPreempt() }
}
