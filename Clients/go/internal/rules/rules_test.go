package rules

// The shared histories test leases. These tests cover what they have no event for.

import (
	"go/build"
	"reflect"
	"testing"
	"time"
)

const ms, s = time.Millisecond, time.Second

func equal[Value any](t *testing.T, got, want Value) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// stand adds a member that holds with the token, or waits with 0.
func stand(l *Lease, now, limit Instant, token uint64) *Member {
	m, place := l.Join(now, limit, nil), Place{State: Holding, Token: token, Index: Most(token, 1)}
	if token == 0 {
		place.State = Queued
	}
	m.Place(now, m.Ask(now), place)
	return m
}

func TestRulesImportNothingThatActs(t *testing.T) {
	found, err := build.ImportDir(".", 0)
	equal(t, err, nil)
	equal(t, found.Imports, []string{"container/heap", "time"})
}

func TestWithAnIntervalASlowClusterStillEndsTheWait(t *testing.T) {
	l := NewLease(0, 60*s, 0, 60*s)
	m := l.Join(0, s, nil)
	m.HasInterval = true
	m.Place(0, m.Ask(0), Place{State: Queued, Index: 1})
	l.Advance(2900 * ms)
	equal(t, m.State(), Waiting)
	l.Advance(3 * s)
	equal(t, m.State(), Busy)
}

func TestCycleTouchesNoOtherMember(t *testing.T) {
	l := NewLease(0, 3*s, 0, 3*s)
	for i := uint64(1); i <= 1000; i++ {
		stand(l, 0, time.Hour, i%2*i)
	}
	l.Changed()
	m := stand(l, s, time.Hour, 2000)
	l.Beat(s, 1)
	l.Renewed(s, 1, s, Alive, 3*s)
	m.Release(s)
	m.Released(s)
	for _, changed := range l.Changed() {
		equal(t, changed.ID, m.ID)
	}
	equal(t, len(l.alarms), 500)
}

func TestJeopardyAndItsEndReachTheDriver(t *testing.T) {
	l := NewLease(0, 3*s, 0, 3*s)
	m := stand(l, 0, Never, 5)
	l.Changed()
	equal(t, l.WakeAt(), 1800*ms)
	l.Beat(1800*ms, 1)
	equal(t, l.Changed(), []*Member{m})
	l.Renewed(2*s, 1, 1800*ms, Alive, 3*s)
	equal(t, l.Changed(), []*Member{m})
	equal(t, m.State(), Holding)
}

func TestCloseFreesOnlyWhatNoWorkCanUse(t *testing.T) {
	for _, isWorking := range []bool{true, false} {
		l := NewLease(0, 3*s, 0, 3*s)
		lost, waiter := stand(l, 0, Never, 5), stand(l, 0, Never, 0)
		if !isWorking {
			lost.Release(2900 * ms)
		}
		unused, areAll := l.Close(2900 * ms)
		if equal(t, areAll, !isWorking); isWorking {
			equal(t, unused, []*Member{waiter})
		}
		equal(t, []State{lost.End, waiter.End}, []State{Deadline, Ended})
	}
}

func TestHolderThatKeepsItsGrantIsNeverReleasedForAPreemptor(t *testing.T) {
	l := NewLease(0, 3*s, 0, 3*s)
	plain, election := stand(l, 0, Never, 5), stand(l, 0, Never, 6)
	plain.KeepsGrant, election.KeepsGrant, election.IsElection = true, true, true
	for _, m := range []*Member{plain, election} {
		l.Drain(0, m.ID, m.Token, Preemption)
		l.Overdue(m.ID, m.Token)
	}
	// Only a withdrawn right can cause this loss.
	l.News(s, 1, 9, []Loss{{plain.ID, plain.Token, Expired}})
	equal(t, []State{plain.State(), election.State()}, []State{Doubted, Preempted})
	l.Advance(time.Hour)
	equal(t, election.MustRelease, false)
}

func TestIdleLeaseIsSpare(t *testing.T) {
	l := NewLease(0, 3*s, 0, 3*s)
	m := stand(l, 0, Never, 5)
	m.Release(s)
	equal(t, l.IsSpare(time.Hour, 100), false)
	m.Released(2 * s)
	equal(t, []bool{l.IsSpare(11*s, 16), l.IsSpare(11*s+1, 16), l.IsSpare(2101*ms, 17)}, []bool{false, true, true})
}

func TestRenewalOfASessionShowsTheToken(t *testing.T) {
	for _, c := range []struct {
		token, index uint64
		cause, want  State
	}{{5, 9, "", Holding}, {0, 4, "", Holding}, {0, 9, Evicted, Evicted}, {0, 9, "", Ended}, {8, 9, "", HandedOver}} {
		l := NewSession(0, 3*s, 0, 3*s)
		m := stand(l, 0, Never, 5)
		l.Shows(s, c.token, c.index, c.cause)
		equal(t, m.State(), c.want)
	}
	l := NewSession(0, 3*s, 0, 3*s)
	l.Shows(s, 0, 9, Evicted)
	equal(t, stand(l, s, Never, 5).State(), Waiting)
}

func TestSessionEndsItsWaitAndNamesAMissingRight(t *testing.T) {
	l := NewSession(0, 3*s, 0, 3*s)
	try, holder := stand(l, 10*ms, 0, 0), stand(l, 10*ms, Never, 5)
	equal(t, try.State(), Busy)
	l.Beat(s, 1)
	l.Renewed(s, 1, s, NoRight, 0)
	equal(t, holder.State(), InJeopardy)
	l.Advance(2847 * ms)
	equal(t, holder.State(), Denied)
}

func TestRetryPausesAfterEachRoundUntilItsTimeout(t *testing.T) {
	r := Retry{Timeout: s, Began: time.Hour}
	var pauses []time.Duration
	for now, goesOn := r.Began, true; goesOn; {
		var pause time.Duration
		pause, goesOn = r.Fail(now, 2, 1)
		pauses, now = append(pauses, pause/ms), now+pause
	}
	equal(t, pauses, []time.Duration{0, 50, 0, 100, 0, 200, 0, 400, 0, 800})
	r.Establish(2 * time.Hour)
	pause, goesOn := r.Fail(3*time.Hour, 1, 0)
	equal(t, []any{pause, goesOn}, []any{25 * ms, true})
}

func TestRejoinHasThePausesOfTheContract(t *testing.T) {
	equal(t, []time.Duration{Rejoin(1, false, 0), Rejoin(99, false, 1), Rejoin(1, true, 0), Rejoin(99, true, 1)},
		[]time.Duration{100 * ms, 10 * s, 2500 * ms, 10 * s})
}

func TestTrailCountsFromTheFirstRequestThatMayHaveHadAnEffect(t *testing.T) {
	l := NewLease(0, time.Hour, 0, time.Hour)
	var trail Trail
	m := l.Join(0, Never, nil)
	m.Ask(s)
	m.Fail(s, Failure{14, "no-leader"})
	m.Ask(2 * s)
	m.Fail(2*s, Failure{14, ""})
	m.Place(3*s, m.Ask(3*s), Place{State: Out})
	equal(t, trail.MayOwn(3*s, 0), false)
	trail.Add(m)
	trail.Add(stand(l, 4*s, Never, 0))
	equal(t, []bool{trail.MayOwn(12*s, 10_011*ms), trail.MayOwn(12*s, 10_012*ms)}, []bool{true, false})
}

func TestAStarvedProcessSpacesOutItsTries(t *testing.T) {
	// In one second 500 tries are due, and each timer is late by the lag.
	for lag, want := range map[time.Duration]int{ms / 10: 500, 5 * ms: 50, s: 10} {
		turns, sent := Turns{}, 0
		for due := s; due < 2*s; due += 2 * ms {
			if wait := turns.Take(due+lag, due, due, 10*s); wait == 0 {
				sent++
			} else {
				equal(t, wait, Least(lag, 500*ms))
			}
		}
		equal(t, sent, want)
	}
}
