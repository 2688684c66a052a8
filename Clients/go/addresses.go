package latchd

import (
	"context"
	"net"
	"sort"
	"sync"
	"time"
)

const (
	// lookupPatience is the time for the resolver, if its last answer can serve instead.
	lookupPatience time.Duration = 50 * time.Millisecond
	// addressPatience is the time for one address, before the next is dialled beside it (RFC 8305).
	addressPatience time.Duration = 250 * time.Millisecond
)

// A network resolves names, and opens sockets.
type network struct {
	lookup func(ctx context.Context, host string) ([]string, error)
	dial   func(ctx context.Context, kind, address string) (net.Conn, error)
}

// An addressBook has the IP addresses of one endpoint, and chooses among them.
type addressBook struct {
	resolved latest[[]string]
	mu       sync.Mutex
	// working is the address of the last winner, unless it has failed since.
	working string
	// turns has the value of turn at the last use of each address.
	turns map[string]uint64
	turn  uint64
}

// note records whether a node has answered at an address.
func (b *addressBook) note(ip *string, works bool) {
	if ip == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.turn++
	if b.turns[*ip] = b.turn; works {
		b.working = *ip
	} else if b.working == *ip {
		b.working = ""
	}
}

// keep forgets the addresses that the name no longer has.
func (b *addressBook) keep(ips []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	turns := map[string]uint64{}
	for _, ip := range ips {
		turns[ip] = b.turns[ip]
	}
	b.turns = turns
}

// choose takes the address that works. Without one, and in a race, it takes the least recently used.
func (b *addressBook) choose(ips []string, isRacing bool) (ip string, others []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	rank := func(ip string) uint64 {
		if ip == b.working && !isRacing {
			return 0
		}
		return 1 + b.turns[ip]
	}
	ips = append([]string(nil), ips...)
	sort.SliceStable(ips, func(i, j int) bool { return rank(ips[i]) < rank(ips[j]) })
	b.turn++
	b.turns[ips[0]] = b.turn
	return ips[0], ips[1:]
}

// resolve asks for the addresses of a name again.
func (c *Client) resolve(ctx context.Context, b *addressBook, host string) ([]string, error) {
	done, began := b.resolved.refresh(func() ([]string, error) { return c.network.lookup(c.ctx, host) })
	var late <-chan time.Time
	if last, _ := b.resolved.get(); last != nil {
		late = time.After(lookupPatience - time.Since(began))
	}
	select {
	case <-done:
	case <-late:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ips, err := b.resolved.get()
	if len(ips) == 0 && err == nil {
		err = &net.DNSError{Err: "no address", Name: host}
	}
	b.keep(ips)
	return ips, err
}

// openSocket connects to the first address of a node that accepts, and returns that address too.
func (c *Client) openSocket(ctx context.Context, n *node, isRacing bool) (net.Conn, string, error) {
	type result struct {
		socket net.Conn
		ip     string
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	host, port, _ := net.SplitHostPort(n.address)
	ips, err := c.resolve(ctx, &n.book, host)
	for open := 0; open+len(ips) > 0; {
		var late <-chan time.Time
		if len(ips) > 0 {
			var r result
			r.ip, ips = n.book.choose(ips, isRacing)
			open, late = open+1, time.After(addressPatience)
			go func() {
				r.socket, r.err = c.network.dial(ctx, "tcp", net.JoinHostPort(r.ip, port))
				select {
				case results <- r:
				case <-ctx.Done():
					if r.err == nil {
						_ = r.socket.Close()
					}
				}
			}()
		}
		select {
		case r := <-results:
			if open, err = open-1, r.err; err == nil {
				return r.socket, r.ip, nil
			}
		case <-late:
		case <-ctx.Done():
			return nil, "", ctx.Err()
		}
	}
	return nil, "", err
}
