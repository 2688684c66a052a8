package main

import (
	"context"
	"fmt"
	"io"
	"math/rand"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
)

const (
	service = "/latchd.v1.LatchService/"

	// Values of AcquireState and JoinState.
	stateQueued  = 1
	stateHolding = 2
	// Values of SessionState.
	stateAlive = 1
	stateLost  = 3

	// The fields of KeepAliveRequest and KeepAliveResponse.
	sessionsField protowire.Number = 2
	leasesField   protowire.Number = 3
	steadyField   protowire.Number = 4
	// The limit of one KeepAliveRequest.
	renewalsPerRequest = 1000
)

var (
	responses = &grpc.StreamDesc{ServerStreams: true}
	bothWays  = &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
)

// A refusal is a failed call with its `latchd-reason`.
type refusal struct {
	error
	reason string
}

func isRefusal(err error, reason string) bool {
	why, ok := err.(refusal)
	return ok && why.reason == reason
}

func explain(method string, err error, trailer metadata.MD) error {
	if reasons := trailer.Get("latchd-reason"); len(reasons) > 0 {
		return refusal{fmt.Errorf("%s: %w: %s %s", method, err, reasons[0], trailer.Get("latchd-message")), reasons[0]}
	}
	return fmt.Errorf("%s: %w", method, err)
}

// A node is a connection to one node of latchd.
type node struct {
	link *grpc.ClientConn
	// Receives the id of each lease or session that a renewal finds lost.
	onLoss func(id uint64)

	keeping sync.Once
	mutex   sync.Mutex
	// The LeaseRenewal or Session of all that the connection keeps alive, by id.
	kept map[uint64]message
}

func dialLatchd(endpoint string) *node {
	codec := grpc.WithDefaultCallOptions(grpc.ForceCodec(rawCodec{}))
	link, err := grpc.Dial(endpoint, append([]grpc.DialOption{codec}, dialOptions...)...)
	check(err)
	onLoss := func(id uint64) { check(fmt.Errorf("lease or session %d is lost", id)) }
	return &node{link: link, onLoss: onLoss, kept: map[uint64]message{}}
}

// start sends the only request of a call.
func (n *node) start(method string, request message) (grpc.ClientStream, error) {
	stream, err := n.link.NewStream(context.Background(), responses, service+method)
	if err != nil {
		return nil, err
	}
	// After io.EOF the stream has the status of the call.
	if err := stream.SendMsg(&request); err != nil && err != io.EOF {
		return nil, err
	}
	return stream, nil
}

// finish reads a stream to its end, and returns its last response.
func finish(method string, stream grpc.ClientStream) (last message, err error) {
	for {
		if err := stream.RecvMsg(&last); err == io.EOF {
			return last, nil
		} else if err != nil {
			return nil, explain(method, err, stream.Trailer())
		}
	}
}

func (n *node) call(method string, request message) (message, error) {
	stream, err := n.start(method, request)
	if err != nil {
		return nil, err
	}
	return finish(method, stream)
}

// awaitGrant reads the responses of Acquire or Join until the participant holds.
func awaitGrant(method string, stream grpc.ClientStream, queued func()) (response message, err error) {
	for {
		if err := stream.RecvMsg(&response); err != nil {
			return nil, explain(method, err, stream.Trailer())
		}
		switch state := response.numberAt(1); state {
		case stateHolding:
			return response, nil
		case stateQueued:
			queued()
		default:
			return nil, fmt.Errorf("%s ended in state %d", method, state)
		}
	}
}

func latchName(name string) message { return newMessage().text(1, "bench").text(2, name) }

func (n *node) keepAliveStream() grpc.ClientStream {
	stream, err := n.link.NewStream(context.Background(), bothWays, service+"KeepAlive")
	check(err)
	return stream
}

// keep renews a lease or a session until forget is called. One connection keeps only one kind.
func (n *node) keep(field protowire.Number, id uint64, renewal message) {
	n.mutex.Lock()
	n.kept[id] = renewal
	n.mutex.Unlock()
	n.keeping.Do(func() {
		stream := n.keepAliveStream()
		go n.sendRenewals(stream, field)
		go n.readRenewals(stream, field)
	})
}

// forget returns whether the id was still kept.
func (n *node) forget(id uint64) bool {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	_, found := n.kept[id]
	delete(n.kept, id)
	return found
}

func (n *node) sendRenewals(stream grpc.ClientStream, field protowire.Number) {
	// Independent clients do not renew in step.
	time.Sleep(time.Duration(rand.Int63n(int64(*ttl / 3))))
	for ticks := time.Tick(*ttl / 3); ; <-ticks {
		var requests []message
		count := 0
		n.mutex.Lock()
		for _, renewal := range n.kept {
			if count%renewalsPerRequest == 0 {
				requests = append(requests, newMessage().number(steadyField, 1))
			}
			last := &requests[len(requests)-1]
			*last = last.nested(field, renewal)
			count++
		}
		n.mutex.Unlock()
		for number := range requests {
			if stream.SendMsg(&requests[number]) != nil {
				// readRenewals reports the status.
				return
			}
		}
	}
}

func (n *node) readRenewals(stream grpc.ClientStream, field protowire.Number) {
	for {
		var response message
		if err := stream.RecvMsg(&response); err != nil {
			check(explain("KeepAlive", err, stream.Trailer()))
		}
		for _, state := range response.messagesAt(field) {
			if id := state.numberAt(1); state.numberAt(2) == stateLost && n.forget(id) {
				n.onLoss(id)
			}
		}
	}
}

// renewer returns a function that sends one renewal, waits for the response, and returns its
// LeaseState or SessionLife.
func (n *node) renewer(field protowire.Number, renewal message) func() message {
	stream, request := n.keepAliveStream(), newMessage().nested(field, renewal)
	return func() (response message) {
		check(stream.SendMsg(&request))
		if err := stream.RecvMsg(&response); err != nil {
			check(explain("KeepAlive", err, stream.Trailer()))
		}
		return response.messagesAt(field)[0]
	}
}
