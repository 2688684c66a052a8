// Command player plays the shared histories with the rules of this module, which only a package
// of the module may import. Tests/System/clients/histories/README.md describes the protocol.
package main

import (
	"bufio"
	"encoding/json"
	"log"
	"math"
	"os"
	"time"

	"example.com/latchd/internal/rules"
)

type event struct {
	At, TTL, Sent, Valid     float64
	Wait                     *float64
	Do, State, Cause, Reason string
	Who, N, Size             int
	Token, Index, Count      uint64
	Losses                   []struct {
		Who, Token uint64
		Cause      rules.State
	}
	Drains []struct {
		Who, Token uint64
		Kind       rules.DrainKind
	}
}

// codes has the gRPC status of each reason.
var codes = map[string]uint32{
	"invalid": 3, "denied": 7, "limit": 8, "overloaded": 8, "slots-mismatch": 9, "unknown-session": 9,
	"other-cluster": 9, "no-leader": 14, "outcome-unknown": 14, "broken": 14,
}

type player struct {
	lease   *rules.Lease
	members []*rules.Member
	byID    map[int]*rules.Member
	asks    map[int]rules.Ticket
	beats   map[int]rules.Instant
}

func main() {
	var p player
	for lines, output := bufio.NewScanner(os.Stdin), json.NewEncoder(os.Stdout); lines.Scan(); {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			log.Fatal(err)
		}
		p.play(e, duration(e.At))
		if err := output.Encode(p.describe(duration(e.At))); err != nil {
			log.Fatal(err)
		}
	}
}

func (p *player) play(e event, now rules.Instant) {
	if e.Do == "renewed" || e.Do == "news" {
		for _, drain := range e.Drains {
			p.lease.Drain(now, drain.Who, drain.Token, drain.Kind)
		}
		var losses []rules.Loss
		for _, loss := range e.Losses {
			losses = append(losses, rules.Loss{ID: loss.Who, Token: loss.Token, Cause: loss.Cause})
		}
		p.lease.News(now, e.Count, e.Index, losses)
	}
	switch e.Do {
	case "lease":
		*p = player{byID: map[int]*rules.Member{}, asks: map[int]rules.Ticket{}, beats: map[int]rules.Instant{}}
		p.lease = rules.NewLease(now, duration(e.TTL), duration(e.Sent), duration(e.Valid))
	case "tick":
		p.lease.Advance(now)
	case "join":
		limit := rules.Never
		if e.Wait != nil {
			limit = now + duration(*e.Wait)
		}
		if e.Size == 0 {
			e.Size = 1
		}
		p.byID[e.Who] = p.lease.JoinGroup(now, limit, e.Size, nil)
		p.members = append(p.members, p.byID[e.Who])
	case "ask":
		p.asks[e.N] = p.byID[e.Who].Ask(now)
	case "place":
		p.byID[e.Who].Place(now, p.asks[e.N], rules.Place{
			State: rules.State(e.State), Cause: rules.State(e.Cause), Token: e.Token, Index: e.Index,
		})
	case "fail":
		p.byID[e.Who].Fail(now, rules.Failure{Code: codes[e.Reason], Reason: e.Reason})
	case "release":
		p.byID[e.Who].Release(now)
	case "released":
		p.byID[e.Who].Released(now)
	case "beat":
		p.lease.Beat(now, uint64(e.N))
		p.beats[e.N] = now
	case "renewed":
		p.lease.Renewed(now, uint64(e.N), p.beats[e.N], rules.Renewal(e.State), duration(e.Valid))
	case "news", "changed":
		if e.Do == "changed" || e.State == "lost" {
			p.lease.Finish(now)
		}
	default:
		log.Fatalf("the event %q is not known", e.Do)
	}
}

func (p *player) describe(now rules.Instant) map[string]any {
	lease, members := "late", []any{}
	if p.lease.IsOver {
		lease = "over"
	} else if p.lease.Admits(now) {
		lease = "open"
	}
	for _, m := range p.members {
		member := map[string]any{"state": m.State(), "release": m.MustRelease}
		if m.HasBegun && m.End == "" {
			member["token"], member["deadline"] = m.Token, milliseconds(m.Deadline())
			member["draining"] = m.Drain() != ""
		}
		members = append(members, member)
	}
	return map[string]any{
		"lease": lease, "known": p.lease.KnownLosses, "members": members,
		"renew": milliseconds(p.lease.RenewAt()), "wake": milliseconds(p.lease.WakeAt()),
	}
}

func duration(milliseconds float64) time.Duration {
	return time.Duration(math.Round(milliseconds*1000)) * time.Microsecond
}

func milliseconds(at rules.Instant) any {
	if at == rules.Never {
		return nil
	}
	return float64(at) / float64(time.Millisecond)
}
