// Command lockload is the load program of the benchmark. ../README.md describes the method.
//
//	../../../../Clients/go/debian-go build
//	./lockload -system acquire -endpoints 127.0.0.1:7401,127.0.0.1:7402 -clients 256 cycles </dev/null
//
// Every mode but take prints one line of JSON when its measurement begins, and one with the result.
// It keeps what it holds until its standard input ends, so that the caller can look at the servers.
// Any unexpected answer ends the program with status 1.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"runtime"
	"runtime/debug"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

var (
	system      = flag.String("system", "acquire", "acquire, join or go (all latchd), etcd, zookeeper")
	endpoints   = flag.String("endpoints", "", "client addresses; connection i goes to address i modulo their number")
	clients     = flag.Int("clients", 1, "the number of clients, holders, leases, latches or renewals")
	connections = flag.Int("connections", 1000, "the largest number of connections; further clients share them")
	names       = flag.String("names", "own", "cycles: own (a lock for each client), new (for each cycle), one (for all)")
	ttl         = flag.Duration("ttl", 30*time.Second, "the TTL of leases and sessions")
	warmUp      = flag.Duration("warm-up", time.Second, "cycles: the time under full load before the measurement")
	duration    = flag.Duration("duration", 2*time.Second, "the time of the measurement")
	watches     = flag.Int("watches", 0, "cycles with etcd's client: idle watches of other keys")
	slots       = flag.Int("slots", 1, "cycles of acquire on one latch: its slots; all but one stay held")
	releases    = flag.Bool("release", false, "hold: release each latch at once")
	rate        = flag.Float64("rate", 0, "cycles or calls a second; with 0 cycles has no pauses, and flood keeps 64 calls open on each connection")
)

var modes = map[string]func(){
	"cycles": cycles, "renew": renew, "hold": hold, "holders": holders, "flood": flood, "leases": leases,
	"tails": tails, "neighbours": neighbours, "take": take, "idle": idle, "failover": failover,
}

// A connection leads to one node of a lock service.
type connection interface {
	// newClient gets a lease or a session, and keeps it alive.
	newClient(name string) (client, error)
}

// A client takes one lock at a time.
type client interface {
	// acquire waits for the lock, and returns its fencing token. It calls queued if it learns
	// that it waits.
	acquire(lock string, queued func()) (uint64, error)
	release() error
	// close ends the lease or the session, also while acquire waits.
	close() error
}

var systems = map[string]func(endpoint string) connection{
	"acquire":   func(endpoint string) connection { return leaseConnection{dialLatchd(endpoint)} },
	"join":      func(endpoint string) connection { return joinConnection{dialLatchd(endpoint)} },
	"etcd":      func(endpoint string) connection { return dialEtcd(endpoint) },
	"zookeeper": dialZooKeeper,
}

// Fixed windows switch off the pings with which gRPC estimates the bandwidth.
var dialOptions = []grpc.DialOption{
	grpc.WithInsecure(), grpc.WithInitialWindowSize(1 << 20), grpc.WithInitialConnWindowSize(16 << 20),
}

// ending is set when the clients are closed. Their open calls then fail, which is no fault.
var ending atomic.Bool

// prefix keeps the locks of this run apart from those of earlier runs.
var prefix = fmt.Sprintf("%x-", time.Now().UnixMilli()&0xffffff)

func main() {
	// A package of etcd redirects the log.
	log.SetOutput(os.Stderr)
	log.SetFlags(0)
	log.SetPrefix("lockload: ")
	flag.Parse()
	mode := modes[flag.Arg(0)]
	if mode == nil || systems[*system] == nil || *endpoints == "" || *clients < 1 || *connections < 1 {
		fmt.Fprintln(os.Stderr, "usage: lockload -endpoints LIST [FLAGS] cycles|renew|hold|holders|flood|leases|tails|neighbours|take|idle|failover")
		flag.PrintDefaults()
		os.Exit(64)
	}
	// The servers need the cores, so the collector runs at most once for each 64 MB.
	ballast := make([]byte, 16<<20)
	debug.SetGCPercent(400)
	mode()
	runtime.KeepAlive(ballast)
}

func endpoint(number int) string {
	all := strings.Split(*endpoints, ",")
	return all[number%len(all)]
}

// check ends the program if there is an error.
func check(err error) {
	if err == nil {
		return
	}
	if ending.Load() {
		select {}
	}
	log.Fatal(err)
}

// each calls work for 0 to count-1, with at most width calls at once.
func each(count, width int, work func(number int)) {
	var next atomic.Int64
	var workers sync.WaitGroup
	for worker := 0; worker < width && worker < count; worker++ {
		workers.Add(1)
		go func() {
			defer workers.Done()
			for number := int(next.Add(1)) - 1; number < count; number = int(next.Add(1)) - 1 {
				work(number)
			}
		}()
	}
	workers.Wait()
}

type figures map[string]any

func report(line figures) { check(json.NewEncoder(os.Stdout).Encode(line)) }

// begin tells the caller that the measurement begins.
func begin() time.Time {
	report(figures{"measuring": true})
	return time.Now()
}

func awaitEndOfInput() {
	_, err := io.Copy(io.Discard, os.Stdin)
	check(err)
}

// quantile returns milliseconds, and 0 if there are no times.
func quantile(times []time.Duration, share float64) float64 {
	if len(times) == 0 {
		return 0
	}
	sort.Slice(times, func(a, b int) bool { return times[a] < times[b] })
	return times[int(float64(len(times)-1)*share)].Seconds() * 1e3
}
