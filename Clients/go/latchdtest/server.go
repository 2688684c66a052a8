//go:build unix

// Package latchdtest starts a real node for the tests of your program, with the faults that it must stand.
package latchdtest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"example.com/latchd"
	"example.com/latchd/internal/wire"
	"example.com/latchd/latchdv1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A Server is `latchd --dev` on free ports. Its methods fail the test, so call them in the test's goroutine.
// Those that name a latch first wait until it has a holder, and act on the one in the lowest slot.
type Server struct {
	// Endpoint is the address for clients. It is that of a relay, which Expire and Stop cut.
	Endpoint string
	// Page is the URL of the node's page.
	Page string
	// Namespace is that of the latches that the methods name. It is "default" at first.
	Namespace string
	// Timeout limits each wait. It is a minute at first.
	Timeout time.Duration

	t         testing.TB
	process   *os.Process
	relay     *relay
	calls     latchdv1.LatchServiceClient
	isStopped bool
}

// Start runs $LATCHD_PROGRAM, else the latchd in $PATH. The node ends with the test, and at the latest with
// this process. Each test has its own node, so tests may be parallel.
func Start(t testing.TB) *Server {
	t.Helper()
	s := &Server{Namespace: "default", Timeout: time.Minute, t: t}
	// A client cannot ask for plaintext against this variable.
	if os.Getenv("LATCHCTL_TLS") != "" {
		t.Setenv("LATCHCTL_TLS", "")
	}
	var err error
	s.relay, err = listen()
	s.check("no port for the relay", err)
	t.Cleanup(s.relay.close)
	s.Endpoint = s.relay.listener.Addr().String()
	direct := s.run()
	go s.relay.serve(direct)
	connection, err := grpc.Dial(direct, grpc.WithInsecure(), grpc.WithDefaultCallOptions(grpc.ForceCodec(wire.Codec{})))
	s.check("no connection", err)
	t.Cleanup(func() { _ = connection.Close() })
	s.calls = latchdv1.NewLatchServiceClient(connection)
	return s
}

// run starts the process, and returns its own address.
func (s *Server) run() string {
	s.t.Helper()
	program := os.Getenv("LATCHD_PROGRAM")
	if program == "" {
		program = "latchd"
	}
	command := exec.Command(program, "--dev", "--free-ports", "--json", "--until-eof", "--advertise", s.Endpoint)
	// In a group of its own, the system ends it if it is stopped and orphaned.
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var log bytes.Buffer
	command.Stderr = &log
	_, err := command.StdinPipe()
	s.check("no pipe", err)
	output, err := command.StdoutPipe()
	s.check("no pipe", err)
	s.check("put latchd into PATH, or set LATCHD_PROGRAM", command.Start())
	s.process = command.Process
	end := func() { _, _ = command.Process.Kill(), command.Wait() }
	s.t.Cleanup(end)
	defer time.AfterFunc(s.Timeout, func() { _ = command.Process.Kill() }).Stop()
	line, _ := bufio.NewReader(output).ReadBytes('\n')
	var told struct{ Endpoint, Page string }
	if json.Unmarshal(line, &told) != nil {
		end()
		s.t.Fatalf("latchdtest: %s --dev did not start (it needs latchd 0.3 or newer): %s", program, &log)
	}
	s.Page = told.Page
	return told.Endpoint
}

// Client returns a new client of this node. It is closed at the end of the test.
func (s *Server) Client() *latchd.Client {
	s.t.Helper()
	client, err := latchd.New(latchd.Config{Endpoints: s.Endpoint})
	s.check("no client", err)
	s.t.Cleanup(func() {
		s.Resume()
		client.Close()
	})
	return client
}

// Holder waits until the latch has a holder, and returns its name.
func (s *Server) Holder(name string) string {
	s.t.Helper()
	ctx, cancel := s.begin()
	defer cancel()
	return s.held(ctx, name).Holder
}

// Evict takes the latch away, as an operator does. The holder learns of it a moment later.
func (s *Server) Evict(name string) {
	s.t.Helper()
	ctx, cancel := s.begin()
	defer cancel()
	term := s.held(ctx, name)
	_, err := s.calls.Evict(ctx, &latchdv1.EvictRequest{
		Latch: s.latch(name), Participant: term.Holder, FencingToken: term.FencingToken})
	s.check("no eviction", err)
}

// Drain asks the holder to finish, and returns at once. If it still holds after within, it is evicted.
func (s *Server) Drain(name string, within time.Duration) {
	s.t.Helper()
	ctx, cancel := s.begin()
	defer cancel()
	term := s.held(ctx, name)
	_, err := s.calls.Drain(ctx, &latchdv1.DrainRequest{
		Latch: s.latch(name), FencingToken: term.FencingToken, Slot: term.Slot,
		DrainMs: uint64(within.Milliseconds()), Evict: true})
	s.check("no drain", err)
}

// Expire cuts all clients off until the holder's lease has expired, which takes its TTL.
func (s *Server) Expire(name string) {
	s.t.Helper()
	ctx, cancel := s.begin()
	defer cancel()
	held := s.held(ctx, name)
	s.relay.setCut(true)
	defer s.relay.setCut(false)
	for {
		term := s.openTerm(ctx, name, "the holder's TTL is not over")
		if term == nil || term.Slot > held.Slot || term.Slot == held.Slot && term.FencingToken != held.FencingToken {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Stop stops the cluster: all connections break, and nothing answers until Resume.
func (s *Server) Stop() {
	s.t.Helper()
	s.relay.setCut(true)
	s.check("the node has ended", s.process.Signal(syscall.SIGSTOP))
	s.isStopped = true
}

// Resume lets a stopped cluster go on with its data.
func (s *Server) Resume() {
	_ = s.process.Signal(syscall.SIGCONT)
	s.relay.setCut(false)
	s.isStopped = false
}

func (s *Server) begin() (context.Context, context.CancelFunc) {
	s.t.Helper()
	if s.isStopped {
		s.t.Fatal("latchdtest: the cluster is stopped: call Resume first")
	}
	return context.WithTimeout(context.Background(), s.Timeout)
}

func (s *Server) latch(name string) *latchdv1.LatchName {
	return &latchdv1.LatchName{Namespace: s.Namespace, Name: name}
}

func (s *Server) held(ctx context.Context, name string) *latchdv1.Term {
	s.t.Helper()
	for {
		if term := s.openTerm(ctx, name, "nobody holds it"); term != nil {
			return term
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// openTerm returns the term of the lowest held slot, or nil.
func (s *Server) openTerm(ctx context.Context, name, failure string) (open *latchdv1.Term) {
	s.t.Helper()
	history, err := s.calls.History(ctx, &latchdv1.HistoryRequest{Latch: s.latch(name)})
	// A latch that nobody has used yet has no history.
	if status.Code(err) != codes.NotFound {
		s.check(name+": "+failure, err)
	}
	for _, term := range history.GetTerms() {
		if term.Ended == nil && (open == nil || term.Slot < open.Slot) {
			open = term
		}
	}
	return open
}

func (s *Server) check(failure string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("latchdtest: %s: %v", failure, err)
	}
}
