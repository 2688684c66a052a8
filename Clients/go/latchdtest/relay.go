//go:build unix

package latchdtest

import (
	"io"
	"net"
	"sync"
)

// A relay is the network between a program and the node.
type relay struct {
	listener net.Listener
	mu       sync.Mutex
	open     map[net.Conn]bool
	isCut    bool
}

func listen() (*relay, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	return &relay{listener: listener, open: map[net.Conn]bool{}}, err
}

func (r *relay) serve(target string) {
	for {
		near, err := r.listener.Accept()
		if err != nil {
			return
		}
		go r.pass(near, target)
	}
}

func (r *relay) pass(near net.Conn, target string) {
	defer near.Close()
	r.mu.Lock()
	isCut := r.isCut
	r.open[near] = true
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.open, near)
	}()
	if isCut {
		return
	}
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer far.Close()
	go func() {
		_, _ = io.Copy(near, far)
		_ = near.Close()
	}()
	_, _ = io.Copy(far, near)
}

// setCut(true) breaks all connections, and each new one until setCut(false).
func (r *relay) setCut(isCut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isCut = isCut
	if isCut {
		for near := range r.open {
			_ = near.Close()
		}
	}
}

func (r *relay) close() {
	_ = r.listener.Close()
	r.setCut(true)
}
