package latchd

import (
	"time"

	pb "example.com/latchd/latchdv1"
)

// A history has the facts that tell one log from all others (Docs/Internals/Decisions/0017-identity.md).
type history struct {
	life  uint64
	disks map[uint64]uint64
	// isSettled says whether disks has, or once had, the members of a working cluster.
	isSettled bool
}

// differs is false if one of the two is not known.
func (h *history) differs(other *history) bool {
	if h == nil || other == nil {
		return false
	}
	isShared := false
	for server, disk := range h.disks {
		if theirs, ok := other.disks[server]; ok {
			if theirs != disk {
				return true
			}
			isShared = true
		}
	}
	return h.life != other.life || !isShared && h.isSettled && other.isSettled
}

// merge adds the facts of another node of the same log.
func (h *history) merge(other *history) {
	// Replaced members must not pile up, because every request names the disks.
	if h.disks == nil || len(h.disks) > 64 && other.isSettled {
		h.disks = map[uint64]uint64{}
	}
	for server, disk := range other.disks {
		h.disks[server] = disk
	}
	h.life, h.isSettled = other.life, h.isSettled || other.isSettled
}

// An identity is the answer of a node to Status.
type identity struct {
	*pb.StatusResponse
	// history is nil if the node's version does not tell it.
	history         *history
	asked, answered instant
}

func newIdentity(status *pb.StatusResponse, asked, answered instant) *identity {
	i := &identity{StatusResponse: status, asked: asked, answered: answered}
	if told := status.Identity; told != nil {
		i.history = &history{told.Life, told.Disks, i.isReady() && len(told.Disks) > 1}
	}
	return i
}

func (i *identity) isReady() bool    { return i.GetNode().GetReady() }
func (i *identity) standsBack() bool { return i.GetIdentity().GetStandsBack() }

func (i *identity) hasAddress(address string) bool { return i.membersAt(address) > 0 }

func (i *identity) membersAt(address string) (count int) {
	for _, member := range i.Members {
		if parseEndpoint(member.ClientAddress) == address {
			count++
		}
	}
	return count
}

func (i *identity) hasMember(other *identity) bool {
	for _, member := range i.Members {
		if member.Id == other.GetNode().GetId() {
			return true
		}
	}
	return false
}

// hasOtherLog reports whether the two nodes cannot share one log.
func (i *identity) hasOtherLog(other *identity) bool {
	if i.history != nil && other.history != nil {
		return i.history.differs(other.history)
	}
	// Older versions give themselves away only by leaders that one log cannot have.
	a, b := i.GetNode(), other.GetNode()
	areLeaders := a.GetRole() == pb.Role_ROLE_LEADER && b.GetRole() == pb.Role_ROLE_LEADER && a.Id != b.Id
	return areLeaders && (a.CurrentTerm == b.CurrentTerm || !i.hasMember(other) || !other.hasMember(i))
}

// hasTwin reports whether other knows a second process that ran as this node at the same time.
func (i *identity) hasTwin(other *identity) bool {
	processes := i.GetIdentity().GetProcesses()
	if len(processes) == 0 {
		return false
	}
	own := processes[0]
	begunBy, ranAt := i.span(own)
	for _, process := range other.GetIdentity().GetProcesses() {
		theirBegin, theirRun := other.span(process)
		if process.Server == own.Server && process.Number != own.Number && begunBy < theirRun && theirBegin < ranAt {
			return true
		}
	}
	return false
}

// span returns a time in which the process certainly ran. The margins cover clocks whose rates differ.
func (i *identity) span(process *pb.ServerProcess) (from, to instant) {
	return i.answered - duration(process.AgeMs)/10*9, i.asked - duration(process.SilenceMs)/10*11
}

// duration converts milliseconds from a server. It cuts them off at 35 years, far from an overflow.
func duration(milliseconds uint64) time.Duration {
	if milliseconds > 1<<40 {
		milliseconds = 1 << 40
	}
	return time.Duration(milliseconds) * time.Millisecond
}
