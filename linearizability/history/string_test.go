package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestEventString(t *testing.T) {
	grant := Change{
		Position: Position{Index: 6, Ordinal: 1}, Kind: ChangeGranted, Path: "/a", Session: 3, Owner: 1, Mode: Exclusive, Token: 7, Floor: 5,
	}
	command := Command{Kind: CommandAcquire, Session: 3, Owner: 1, Path: "/a", Mode: Exclusive, Wait: -1}
	granted := Result{
		Kind: ResultGranted, Position: grant.Position, Grant: Grant{Path: "/a", Mode: Exclusive, Token: 7, Floor: 5, HoldCount: 1},
	}
	for want, event := range map[string]interface{ String() string }{
		"the run begins (target sim, seed 4)": Header{Target: TargetSim, Seed: 4},
		"c1/w1 calls acquire /a (exclusive, session 3, wait 2s)": Call{
			Worker: "c1/w1", Operation: OpAcquire, Path: "/a", Mode: Exclusive, Session: 3, Wait: 2 * time.Second,
		},
		"operation 4 returns rejected (ErrHeld)": Return{Op: 4, Outcome: OutcomeRejected, Error: "ErrHeld"},
		"c1 sends request c1.2 to n3: acquire /a (exclusive, session 3, owner 1, wait unlimited) (attempt 1)": Request{
			Client: "c1", Call: 2, Attempt: 1, Node: "n3", Command: command,
		},
		"n3 responds to request c1.2: granted /a (exclusive, token 7, floor 5, count 1) (at entry 6/1)": Response{
			Client: "c1", Call: 2, Node: "n3", Result: granted,
		},
		"a node responds to request c1.2: rejected (held)": Response{
			Client: "c1", Call: 2, Result: Result{Kind: ResultRejected, Reason: ReasonHeld},
		},
		"c1 may act for another 1.5s on /a (exclusive, token 7)": ValidityCheck{
			Client: "c1", Path: "/a", Mode: Exclusive, Token: 7, Held: true, ValidFor: 1500 * time.Millisecond,
		},
		"c1 may no longer act on /a (token 7)": ValidityCheck{Client: "c1", Path: "/a", Token: 7},
		"c1 writes to /a/b (token 7, floor 5): rejected by the fence": ResourceWrite{
			Client: "c1", Path: "/a", Resource: "/a/b", Token: 7, Floor: 5,
		},
		"c1 considers session 3 jeopardy (no answer)": Session{
			Client: "c1", Session: 3, State: SessionJeopardy, Cause: "no answer",
		},
		"c1 receives an ack for its heartbeat sent at 1.000s: session 3 is valid until 4.000s": HeartbeatAck{
			Client: "c1", Session: 3, Source: HeartbeatRegular, SentAt: time.Second, TTL: 4 * time.Second, Grace: time.Second,
		},
		"watch c1/1: change: session 3 is granted /a (exclusive, owner 1, token 7, floor 5, at entry 6/1)": Watch{
			Watcher: "c1/1", Step: WatchChange, Change: grant,
		},
		"watch c1/1: begin (prefix /a)":    Watch{Watcher: "c1/1", Step: WatchBegin, Prefix: "/a"},
		"n1 has applied entry 6":           Applied{Node: "n1", Index: 6},
		"n1 is not the leader in term 2":   Role{Node: "n1", Term: 2},
		"fault 1 begins: split (on n1 n2)": Fault{ID: 1, Name: "split", Edge: FaultBegins, Targets: []string{"n1", "n2"}},
		"n1 halted (no space)":             Process{Name: "n1", Transition: ProcessHalted, Reason: "no space"},
		"the recovery period ends (clients c1, locks left 2)": Phase{
			Name: PhaseSettled, Clients: []string{"c1"}, Remaining: RemainingCounts{Locks: 2},
		},
		"the wall clock on n1 jumps by -2s": ClockJump{Name: "n1", Offset: -2 * time.Second},
		"the disk on n1 contains: nothing":  DiskSwap{Name: "n1", Contents: DiskEmpty},
		"n1 votes (cluster x, term 2)":      Participation{Name: "n1", Activity: ParticipationVote, Cluster: "x", Term: 2},
	} {
		assert.Equal(t, want, event.String())
	}
	entry := Entry{
		Index: 6, Term: 2, Commands: []Command{command, {Kind: CommandTick}, {Kind: CommandTick}, {Kind: CommandTick}},
		Results: []Result{{Kind: ResultQueued, Waiter: 1}},
	}
	assert.Equal(t,
		"entry 6 of term 2: acquire /a (exclusive, session 3, owner 1, wait unlimited): queued (waiter 1); tick; tick; 1 more", entry.String())
	for k := ChangeLeadershipBegan; k <= ChangeRulesSet; k++ {
		if int(k) < len(changeKindNames) && changeKindNames[k] != "" {
			assert.NotContains(t, Change{Kind: k}.String(), "unknown")
		}
	}
}
