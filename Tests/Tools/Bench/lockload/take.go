package main

import (
	"flag"
	"fmt"
)

// take waits for one lock, and keeps it: `take JOB LOCK`. It prints the record `begin` of
// Tests/System/workers/README.md, with 0 as its time.
func take() {
	job, lock := flag.Arg(1), flag.Arg(2)
	holder, err := systems[*system](endpoint(0)).newClient(job)
	check(err)
	token, err := holder.acquire(lock, func() {})
	check(err)
	fmt.Println(0, job, "begin", lock, 0, token)
	awaitEndOfInput()
}
