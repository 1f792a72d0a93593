package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

var threeVoters = history.Members{Voters: []string{"n1", "n2", "n3"}}

func crashEvent(name string) history.Event {
	return history.Process{Name: name, Transition: history.ProcessCrashed}
}

func startEvent(name string) history.Event {
	return history.Process{Name: name, Transition: history.ProcessStarted}
}

func cutLinkEvent(from, to string) history.Event { return history.Impairment{Name: from, Receiver: to} }

func healLinkEvent(from, to string) history.Event {
	return history.Impairment{Name: from, Receiver: to, Ended: true}
}

func TestStableLeaderDetectsViolations(t *testing.T) {
	type events = []history.Event
	elected := func(name string) history.Event {
		return history.Entry{Changes: []history.Change{{Kind: history.ChangeLeadershipBegan, Name: name}}}
	}
	entryAt := func(index uint64) history.Event { return history.Entry{Index: index} }
	applied := func(index uint64) history.Event { return history.Applied{Node: "n2", Index: index} }
	entry, wait := history.Entry{}, history.Call{}
	// An entry from term 1 commits after the leader of term 2 has been elected.
	reelected, inherited := history.Members{Term: 2, Voters: threeVoters.Voters}, history.Entry{Term: 1}
	transfer, failed := history.LeaderTransfer{OldLeader: "n1", NewLeader: "n2"}, history.LeaderTransfer{
		OldLeader: "n1", NewLeader: "n2", Ended: true, Error: "no",
	}
	// n1 starts as the leader. The events are recorded three seconds apart, and then n2 becomes the leader.
	for name, c := range map[string]struct {
		events         events
		wantViolations uint64
	}{
		"no cause":                       {nil, 1},
		"a fault of a client":            {events{cutLinkEvent("c1", "n1"), crashEvent("c1")}, 1},
		"a fault that impairs nothing":   {events{history.Fault{Edge: history.FaultBegins, Targets: []string{"n1"}}}, 1},
		"an intruder":                    {events{startEvent("x1")}, 1},
		"a crash of one follower":        {events{crashEvent("n3")}, 1},
		"a follower that returns":        {events{cutLinkEvent("n3", "n1"), healLinkEvent("n3", "n1")}, 1},
		"a crash long ago":               {events{crashEvent("n1"), startEvent("n1"), entry, entry}, 1},
		"a crash a moment ago":           {events{crashEvent("n1"), startEvent("n1"), entry}, 0},
		"faults of both followers":       {events{crashEvent("n3"), cutLinkEvent("n2", "n1"), entry, entry}, 0},
		"a connection that may be dead":  {events{healLinkEvent("n1", "n2"), entry, entry, crashEvent("n3")}, 0},
		"a bad disk of the leader":       {events{history.Impairment{Name: "n1"}, entry, entry}, 0},
		"an old entry after an election": {events{crashEvent("n1"), startEvent("n1"), wait, wait, entry}, 0},
		"an entry of a deposed leader":   {events{crashEvent("n1"), startEvent("n1"), entry, reelected, inherited}, 0},
		"a stable leader's last entry":   {events{reelected, inherited}, 1},
		"a node that missed the election": {
			events{cutLinkEvent("n3", "n1"), startEvent("n1"), elected("n1"), entry, entry, healLinkEvent("n3", "n1")}, 0,
		},
		"a slow snapshot": {
			events{crashEvent("n3"), history.Impairment{Name: "n2", Type: history.ImpairmentSlowSnapshot, Ended: true}}, 1,
		},
		"a transfer":                     {events{transfer}, 0},
		"a transfer to another node":     {events{history.LeaderTransfer{OldLeader: "n1", NewLeader: "n3"}}, 1},
		"a transfer that fails":          {events{transfer, failed}, 1},
		"a transfer that is disturbed":   {events{transfer, cutLinkEvent("n2", "n3"), failed}, 0},
		"a transfer target that returns": {events{transfer, crashEvent("n2"), failed, entry, entry, startEvent("n2")}, 0},
		"a transfer target that is down": {events{transfer, crashEvent("n2"), failed, entry, entry}, 1},
		"a bystander that returns":       {events{transfer, crashEvent("n3"), failed, entry, entry, startEvent("n3")}, 1},
		"a target with only old entries": {
			events{entryAt(1), transfer, cutLinkEvent("n1", "n2"), failed, entryAt(2), applied(1), entryAt(3), entryAt(4)}, 0,
		},
		"a target that has caught up": {
			events{entryAt(1), transfer, cutLinkEvent("n1", "n2"), failed, entryAt(2), applied(2), entryAt(3), entryAt(4)}, 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log history.Log
			all := append(events{history.Header{}, threeVoters, elected("n1"), entry}, c.events...)
			for i, e := range append(all, elected("n2")) {
				log.Lines = append(log.Lines, history.Line{Seq: uint64(i + 1), At: time.Duration(i) * 3 * time.Second, Event: e})
			}
			assert.Equal(t, c.wantViolations, oracle.StableLeader.Check(&log).Violations)
		})
	}
}
