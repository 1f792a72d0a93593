package oracle_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestLivenessChecksCanaryProgress(t *testing.T) {
	type events = []history.Event
	const stalled, slow, lost = "made no progress", "slow disk", "lost its validity"
	call, done := history.Call{Op: 1, Client: "c1", Operation: history.OpSetValue}, history.Return{Op: 1, Error: "ErrValueChanged"}
	failed := history.Return{Op: 1, Error: "ErrUnavailable"}
	behind := history.Applied{Node: "n2", Index: 1}
	jeopardy := history.Session{Client: "c1", State: history.SessionJeopardy, TTL: 10 * time.Second}
	badDisk := func(node string) history.Event {
		return history.Impairment{Name: node, Type: history.ImpairmentSlowDisk}
	}
	lowerMTU := func(node string) history.Event {
		return history.Impairment{Name: "c1", Receiver: node, LinkUsable: true}
	}
	// n1 is the leader. Each case records its faults and then repeats its loop 30 times, with half a
	// second between events.
	for name, c := range map[string]struct {
		faults, loop events
		want         string
	}{
		"progress":                  {events{crashEvent("n3")}, events{call, done}, ""},
		"no request":                {nil, events{history.Entry{}}, ""},
		"no failover":               {events{crashEvent("n1")}, events{call, failed}, stalled},
		"no majority":               {events{crashEvent("n1"), cutLinkEvent("n2", "n3")}, events{call, failed}, ""},
		"a flapping minority":       {events{call}, events{crashEvent("n3"), startEvent("n3")}, stalled},
		"a partitioned canary":      {events{cutLinkEvent("c1", "n1"), cutLinkEvent("n2", "c1")}, events{call}, ""},
		"usable links":              {events{lowerMTU("n1"), lowerMTU("n2")}, events{call}, stalled},
		"a lagging voter":           {events{history.Entry{Index: 99}, behind, crashEvent("n1")}, events{call}, ""},
		"a stuck voter":             {events{history.Entry{Index: 99}, crashEvent("n1")}, events{call, behind}, stalled},
		"a voter reading its log":   {events{crashEvent("n1")}, events{call, history.Applied{Node: "n2", IsLoading: true}}, ""},
		"an uncommitted new config": {events{history.Members{Voters: []string{"n1", "n2"}}}, events{call}, ""},
		"a restarted majority":      {events{crashEvent("n1"), crashEvent("n2"), startEvent("n2")}, events{call}, stalled},
		"a slow leader disk":        {events{badDisk("n1")}, events{call, done}, slow},
		"two slow disks":            {events{badDisk("n1"), badDisk("n2")}, events{call, done}, ""},
		"jeopardy":                  {events{crashEvent("n1")}, events{jeopardy}, lost},
		"jeopardy without quorum":   {events{crashEvent("n1"), crashEvent("n2")}, events{jeopardy}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			header := history.Header{
				Canary: history.Canary{Client: "c1", MaxOutage: 2 * time.Second, RecoveryTime: time.Second, CommandsPerEntry: 10},
			}
			begin := events{header, threeVoters, history.Role{Node: "n1"}, history.Entry{}}
			var log history.Log
			for i, e := range slices.Concat(begin, c.faults, slices.Repeat(c.loop, 30)) {
				log.Lines = append(log.Lines, history.Line{Seq: uint64(i + 1), At: time.Duration(i) * time.Second / 2, Event: e})
			}
			findings := oracle.Liveness.Check(&log).Findings
			if c.want == "" {
				assert.Empty(t, findings)
				return
			}
			require.NotEmpty(t, findings)
			assert.Contains(t, findings[0].Message, c.want)
		})
	}
}

// The limit on a stall starts once the cluster is able to replace its leader.
func TestLivenessWaitsUntilFailoverCanBegin(t *testing.T) {
	const maxOutage, step = 2 * time.Second, 100 * time.Millisecond
	type events = []history.Event
	badDisk := func(node string, ended bool) history.Event {
		return history.Impairment{Name: node, Type: history.ImpairmentBadDisk, Ended: ended}
	}
	blockTCP := func(node string) history.Event {
		return history.Impairment{Name: "c1", Receiver: node, LinkUsable: true, BlocksTCP: true}
	}
	healedLink := history.Impairment{Name: "n2", Receiver: "n3", Type: history.ImpairmentLinkCut, Ended: true}
	for name, c := range map[string]struct {
		faults    events
		wantDelay time.Duration
	}{
		"a slow leader":                    {events{badDisk("n1", false)}, 0},
		"a slow leader after a slow voter": {events{badDisk("n2", true), badDisk("n1", false)}, 10 * time.Second},
		"a dead leader after a slow voter": {events{badDisk("n2", true), crashEvent("n1")}, time.Second},
		"a slow leader after a partition":  {events{healedLink, badDisk("n1", false)}, time.Second},
		"blocked TCP":                      {events{blockTCP("n1"), blockTCP("n2")}, time.Second},
		"a failed transfer":                {events{history.LeaderTransfer{OldLeader: "n1", NewLeader: "n2", Ended: true}}, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			const faultAt = time.Minute
			var log history.Log
			record := func(at time.Duration, es ...history.Event) {
				for _, e := range es {
					log.Lines = append(log.Lines, history.Line{Seq: uint64(len(log.Lines) + 1), At: at, Event: e})
				}
			}
			canary := history.Canary{Client: "c1", MaxOutage: maxOutage, RecoveryTime: time.Second, CommandsPerEntry: 10}
			record(0, history.Header{Canary: canary}, threeVoters, history.Role{Node: "n1"}, history.Entry{})
			record(faultAt, c.faults...)
			at := faultAt
			for ; at < 2*faultAt && len(oracle.Liveness.Check(&log).Findings) == 0; at += step {
				record(at, history.Call{Op: 1, Client: "c1", Operation: history.OpSetValue})
			}
			assert.InDelta(t, c.wantDelay+maxOutage, at-faultAt, float64(3*step))
		})
	}
}

// The longer limit, and a lost session, are only acceptable if faults affect several nodes.
func TestLivenessLimitDependsOnFaultyNodes(t *testing.T) {
	type events = []history.Event
	header := history.Header{Canary: history.Canary{
		Client: "c1", MaxOutage: 2 * time.Second, MaxMinorityOutage: 4 * time.Second, RecoveryTime: time.Second, CommandsPerEntry: 10,
	}}
	begin := events{header, history.Members{Voters: []string{"n1", "n2", "n3", "n4", "n5"}}, history.Role{Node: "n1"}, history.Entry{}}
	call := history.Call{Op: 1, Client: "c1", Operation: history.OpSetValue}
	jeopardy := history.Session{Client: "c1", State: history.SessionJeopardy, TTL: 10 * time.Second}
	for name, c := range map[string]struct {
		faults          events
		wantLimit       string
		mustKeepSession bool
	}{
		"one dead node":     {events{crashEvent("n1")}, "2s", true},
		"one isolated node": {events{cutLinkEvent("n1", "n2"), cutLinkEvent("n3", "n1"), cutLinkEvent("c1", "n1")}, "2s", true},
		"two dead nodes":    {events{crashEvent("n1"), crashEvent("n2")}, "4s", false},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(loop history.Event) []history.Finding {
				var log history.Log
				for i, e := range slices.Concat(begin, c.faults, slices.Repeat(events{loop}, 60)) {
					log.Lines = append(log.Lines, history.Line{Seq: uint64(i + 1), At: time.Duration(i) * time.Second / 2, Event: e})
				}
				return oracle.Liveness.Check(&log).Findings
			}
			stalls := check(call)
			require.NotEmpty(t, stalls)
			assert.Contains(t, stalls[0].Message, "no progress for "+c.wantLimit)
			assert.Equal(t, c.mustKeepSession, len(check(jeopardy)) > 0)
		})
	}
}
