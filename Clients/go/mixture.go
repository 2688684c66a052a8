package latchd

import (
	"fmt"
	"strings"
)

// A mixture says how the last answers of the nodes differ.
type mixture struct {
	facts []string
	// Whether two answers contradict each other, and whether both nodes work, so that it stays so.
	hasPair, isLasting bool
	// Whether another client with the same endpoints may hold this client's latches elsewhere. An
	// address that another cluster took over later does not count.
	endangersHolds bool
	// Whether another log than the client's own has a leader.
	hasSuccessor bool
}

func (k *cluster) mixture() (m mixture) {
	note := func(format string, arguments ...any) { m.facts = append(m.facts, fmt.Sprintf(format, arguments...)) }
	for _, n := range k.nodes {
		if n.stranger != "" {
			note("%s belongs to cluster %q, not %q", n.address, n.stranger, k.name)
			m.isLasting, m.endangersHolds = true, m.endangersHolds || !n.hadName
		}
		one := n.identity
		if one == nil {
			continue
		}
		isForeign := k.own.differs(one.history)
		if isForeign {
			note("%s has another log than this client has used", n.address)
			m.hasSuccessor = m.hasSuccessor || one.isReady()
		}
		if one.standsBack() {
			note("%s meets nodes with another log: %s", n.address, strings.Join(one.Identity.Rivals, ", "))
		}
		for _, peer := range k.nodes {
			other := peer.identity
			if other == nil {
				continue
			}
			hasOtherLog := one.hasOtherLog(other)
			isTwin := !hasOtherLog && (one.hasTwin(other) || other.hasTwin(one))
			if !hasOtherLog && !isTwin {
				continue
			}
			if n.address <= peer.address {
				note("%s is not of one cluster with %s", n.address, peer.address)
			}
			m.hasPair = true
			if (one.isReady() || one.standsBack()) && (other.isReady() || other.standsBack()) {
				m.isLasting = true
			}
			if one.isReady() && other.isReady() && (isTwin || isForeign && !n.hadLog) {
				m.endangersHolds = true
			}
		}
	}
	return m
}

// compare draws the consequences of the last answers. It needs c.mu.
func (c *Client) compare() {
	k := &c.cluster
	m := k.mixture()
	k.objection = nil
	if len(m.facts) == 0 {
		return
	}
	k.objection = newError(ErrMixedClusters, "", "nothing was done: %s", strings.Join(m.facts, "; "))
	k.objection.passing = !m.isLasting
	if m.endangersHolds {
		for l := range c.leases {
			l.end(newError(ErrLost, LostOther, "the endpoints belong to different clusters: %s", strings.Join(m.facts, "; ")))
		}
	}
}

// adoptSuccessor goes over to another log if only that one answers: the cluster was restored, or
// founded anew. It needs c.mu, and an answer or a failure of every endpoint.
func (c *Client) adoptSuccessor() {
	k := &c.cluster
	if m := k.mixture(); !m.hasSuccessor || m.hasPair {
		return
	}
	for l := range c.leases {
		l.end(errRestored())
	}
	k.era++
	k.own = nil
	for _, n := range k.nodes {
		n.hadLog = false
		if n.identity != nil {
			k.absorb(n)
		}
	}
	c.compare()
}

func errRestored() *Error {
	return newError(ErrLost, LostEnded, "the cluster was restored, or founded anew")
}
