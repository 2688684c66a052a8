package latchd

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"

	pb "example.com/latchd/latchdv1"
)

// A cluster is what the client knows of its nodes. Two clusters would grant the same latch, so the
// client stays with the first that answers, and takes no latch while its endpoints differ.
type cluster struct {
	nodes    []*node
	failures int64
	name     string
	own      *history
	// signature has the name and the disks for a request. A node of another cluster refuses them.
	signature metadata.MD
	// era grows when the client goes over to another log. Older ids mean nothing there.
	era int
	// objection is the reason to begin nothing new.
	objection *Error
	// doubts counts the reasons for a survey: the start, and each refusal of the signature. settled
	// is its value at the start of the last survey that got an answer.
	doubts, settled int
	survey          *survey
	nextSurvey      time.Time
}

// A survey asks every endpoint for its cluster. Concurrent callers share one.
type survey struct {
	done chan struct{}
	// err says why no node has answered.
	err *Error
	// isAnswered is set at the first answer.
	isAnswered bool
}

// The pauses between surveys: if an endpoint fails or differs, and if all is well.
const surveySoon, surveyLater = 5 * time.Second, 30 * time.Second

func (k *cluster) sign() {
	k.signature = metadata.MD{}
	if k.name != "" {
		k.signature.Set("latchd-cluster", k.name)
	}
	if k.own != nil {
		var disks []string
		for _, disk := range k.own.disks {
			disks = append(disks, strconv.FormatUint(disk, 16))
		}
		k.signature.Set("latchd-known-disks", strings.Join(disks, ","))
	}
}

func (k *cluster) best() *node {
	best := k.nodes[0]
	for _, n := range k.nodes[1:] {
		if n.failedAt < best.failedAt {
			best = n
		}
	}
	return best
}

// demote puts a node behind all others. It may come back with another log, so a survey follows.
func (k *cluster) demote(n *node) {
	k.failures++
	n.failedAt = k.failures
	if soon := time.Now().Add(surveySoon); soon.Before(k.nextSurvey) {
		k.nextSurvey = soon
	}
}

// promote puts a node before all others.
func (k *cluster) promote(n *node) {
	k.failures++
	n.failedAt = -k.failures
}

// preferLeader puts the leader first, because a follower would forward each call. Later only failures
// move the client.
func (k *cluster) preferLeader() {
	for _, n := range k.nodes {
		if i := n.identity; n.isDirect && i != nil && i.isReady() && i.GetNode().GetRole() == pb.Role_ROLE_LEADER {
			k.promote(n)
		}
	}
}

func (k *cluster) isUnsettled() bool { return k.settled < k.doubts || k.objection != nil }

// startSurvey needs c.mu.
func (c *Client) startSurvey() *survey {
	k := &c.cluster
	if k.survey == nil {
		k.survey, k.nextSurvey = &survey{done: make(chan struct{})}, time.Now().Add(surveyLater)
		go c.runSurvey(k.survey, k.doubts)
	}
	return k.survey
}

// refresh starts a survey if one is due: the members may change. It needs c.mu.
func (c *Client) refresh() {
	if time.Now().After(c.cluster.nextSurvey) {
		c.startSurvey()
	}
}

// awaitSurvey returns nil if the endpoints are of one cluster.
func (c *Client) awaitSurvey(ctx context.Context) error {
	for isFirst := true; ; isFirst = false {
		c.mu.Lock()
		if !c.cluster.isUnsettled() || c.isClosed {
			c.mu.Unlock()
			return nil
		}
		// The answers of a running survey may be older than this call, and their mixture may be over.
		isOlder := isFirst && c.cluster.survey != nil
		s := c.startSurvey()
		c.mu.Unlock()
		if err := c.resultOf(ctx, s); !isOlder || !errors.Is(err, ErrMixedClusters) {
			return err
		}
	}
}

func (c *Client) resultOf(ctx context.Context, s *survey) error {
	select {
	case <-s.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.isClosed:
		return errClosed()
	case c.cluster.objection != nil:
		return c.cluster.objection
	case s.err != nil:
		return s.err
	}
	return nil
}

func (c *Client) runSurvey(s *survey, doubts int) {
	answers, silent, failed := c.askAll(s, true)
	if answers == 0 {
		// The learned addresses count only now, because they may lead to other machines from here.
		var more failures
		answers, silent, more = c.askAll(s, false)
		failed = append(failed, more...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k := &c.cluster
	if answers > 0 {
		if k.settled == 0 {
			k.preferLeader()
		}
		k.settled = doubts
	} else {
		s.err = k.explain(failed)
	}
	if silent == 0 {
		c.adoptSuccessor()
	}
	if k.objection != nil {
		k.nextSurvey = time.Now().Add(surveySoon)
	}
	for _, n := range k.nodes {
		n.prune()
	}
	if c.certificate != nil {
		// A renewal takes the files of the last read.
		_, _ = c.certificate.newest(0)
	}
	k.survey = nil
	close(s.done)
}

// explain returns the error of a survey without an answer. It is final if all nodes refuse. Trouble
// with certificates is final too before the first answer; a client that has worked waits for new files.
func (k *cluster) explain(failed failures) *Error {
	var refusal *Error
	refusals := 0
	for _, one := range failed {
		if one.err.Reason == "certificate" && k.settled == 0 {
			return newError(ErrDenied, one.err.Reason, "%v", failed)
		}
		if !one.err.passing {
			refusal, refusals = one.err, refusals+1
		}
	}
	if refusal != nil && (refusals == len(failed) || k.settled == 0 && refusal.Kind == ErrDenied) {
		return refusal
	}
	return passing(ErrUnavailable, "", "%v", failed)
}

// askAll asks the listed or the learned nodes at once. After the first answer it waits only a
// limited time for the others, unless they are part of a mixture. Later answers still count.
func (c *Client) askAll(s *survey, listed bool) (answers, silent int, failed failures) {
	type result struct {
		node     *node
		identity *identity
		err      *Error
	}
	waiting := map[*node]bool{}
	c.mu.Lock()
	results := make(chan result, len(c.cluster.nodes))
	for _, n := range c.cluster.nodes {
		if n.isListed == listed {
			waiting[n] = true
			go func(n *node) {
				identity, err := c.ask(s, n)
				results <- result{n, identity, err}
			}(n)
		}
	}
	c.mu.Unlock()

	began := time.Now()
	var late <-chan time.Time
	for len(waiting) > 0 {
		select {
		case r := <-results:
			delete(waiting, r.node)
			if r.err != nil {
				failed.note(r.node.address, r.err)
				continue
			}
			answers++
			limit := least(c.patience/2, c.timeout/4) - time.Since(began)
			if vouchesFor(r.identity, waiting) {
				// A member that runs needs at most twice the time of the fastest one, and a little more.
				limit = least(limit, time.Since(began)+100*time.Millisecond)
			}
			late = time.After(limit)
		case <-late:
			c.mu.Lock()
			isMixed := c.cluster.objection != nil
			for n := range waiting {
				c.cluster.demote(n)
			}
			c.mu.Unlock()
			if !isMixed {
				return answers, len(waiting), failed
			}
		}
	}
	return answers, 0, failed
}

// vouchesFor reports whether a working node without rivals has all the nodes as its members.
func vouchesFor(i *identity, nodes map[*node]bool) bool {
	for n := range nodes {
		if !i.hasAddress(n.address) {
			return false
		}
	}
	return i.isReady() && len(i.GetIdentity().GetRivals()) == 0
}

// ask asks one node for its cluster, and records the result.
func (c *Client) ask(s *survey, n *node) (*identity, *Error) {
	asked := now()
	r := c.reach(s, n)
	c.mu.Lock()
	defer c.mu.Unlock()
	k, status := &c.cluster, r.status
	defer c.compare()
	if n.identity = nil; r.err != nil {
		return nil, r.err
	}
	answer := newIdentity(status, asked, now())
	k.name = either(k.name, status.Cluster)
	if status.Cluster != k.name {
		if n.isListed {
			n.stranger = status.Cluster
		}
		k.demote(n)
		return answer, nil
	}
	n.stranger, n.hadName, n.identity = "", true, answer
	k.absorb(n)
	if n.isListed {
		for _, learned := range k.nodes {
			if !learned.isListed {
				learned.identity = nil
			}
		}
	}
	if !k.own.differs(answer.history) {
		c.learn(n, answer)
		for _, other := range k.nodes {
			other.isDirect = answer.membersAt(other.address) == 1
		}
	}
	return answer, nil
}

// absorb adds the history of a node to the client's own, unless it is another one.
func (k *cluster) absorb(n *node) {
	if theirs := n.identity.history; theirs != nil && !k.own.differs(theirs) {
		if k.own == nil {
			k.own = &history{}
		}
		k.own.merge(theirs)
		n.hadLog = true
	}
	k.sign()
}

// learn notes the members that a node has named. If its own address is not among them, the client
// is behind a port forward or a proxy, and the addresses may lead to other machines.
func (c *Client) learn(from *node, answer *identity) {
	if !answer.hasAddress(from.address) {
		return
	}
	k := &c.cluster
	var nodes []*node
	known := map[string]bool{"": true}
	for _, n := range k.nodes {
		if n.isListed || answer.hasAddress(n.address) {
			nodes, known[n.address] = append(nodes, n), true
		} else {
			go closeAll(n.disconnect())
		}
	}
	for _, member := range answer.Members {
		if address := parseEndpoint(member.ClientAddress); !known[address] {
			k.failures++
			nodes, known[address] = append(nodes, &node{address: address, failedAt: k.failures}), true
		}
	}
	k.nodes = nodes
}
