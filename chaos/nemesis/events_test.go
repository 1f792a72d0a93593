package nemesis

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// scheduleEvents fires one event per second, each on the leader n2.
func scheduleEvents(n *Nemesis, events ...fault.Event) {
	for i, e := range events {
		time.AfterFunc(time.Duration(i+1)*time.Second, func() { n.ReportEvent(e, "n2") }) //nolint:forbidigo // virtual time
	}
}

func TestFaultsBeginAtEvents(t *testing.T) {
	const elected, removed, check = fault.EventElected, fault.EventVoterRemoved, fault.EventQuorumCheck
	for name, c := range map[string]struct {
		fault  string
		events []fault.Event
		want   []string
	}{
		"at once and only once":     {"on=elected", []fault.Event{check, elected, elected}, []string{"2s begin", "5s heal"}},
		"after a delay":             {"on=elected delay=250ms", []fault.Event{elected}, []string{"1.25s begin", "4.25s heal"}},
		"not before its time":       {"at=1500ms on=elected", []fault.Event{elected, elected}, []string{"2s begin", "5s heal"}},
		"never without its event":   {"on=elected", []fault.Event{check, removed}, nil},
		"not after the last moment": {"on=elected delay=1m", []fault.Event{elected}, nil},
		"at the second of two":      {"since=vote-taken on=quorum-check", []fault.Event{check, removed, check}, []string{"3s begin", "6s heal"}},
		"at the same event again":   {"since=vote-taken on=vote-taken", []fault.Event{removed, removed}, []string{"2s begin", "5s heal"}},
		"not in another leadership": {"since=vote-taken on=quorum-check", []fault.Event{removed, elected, check}, nil},
		"in a new leadership":       {"since=elected on=quorum-check", []fault.Event{check, elected, check}, []string{"3s begin", "6s heal"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := plan.Parse("plan 2\nfault 1 for=3s " + c.fault + " pause-leader")
			require.NoError(t, err)
			inVirtualTime(t, func() {
				var got []string
				target := newFakeTarget(p.Settings, 2)
				n := New(p, target, recorderFunc(func(e history.Event) {
					f := e.(history.Fault)
					assert.Equal(t, []string{"n2"}, f.Targets, "the leader is the one of the event")
					got = append(got, fmt.Sprint(target.Now(), " ", f.Edge))
				}))
				scheduleEvents(n, c.events...)
				assert.NoError(t, n.InjectFaults(context.Background()))
				assert.Equal(t, c.want, got)
				fired := len(c.want) / 2
				assert.Equal(t, []FaultTally{{Kind: p.Faults[0].KindName(), PlannedCount: 1, InjectedCount: fired, SkippedCount: 1 - fired}},
					n.FaultTallies())
			})
		})
	}
}

func TestVictimsAreChosenAndCountedByActivity(t *testing.T) {
	p, err := plan.Parse(`plan 2
fault 1 for=1s on=releasing client-pause
fault 2 for=1s on=releasing delay=200ms pause-leader
fault 3 at=1050ms for=1s crash who=n2`)
	require.NoError(t, err)
	inVirtualTime(t, func() {
		n := New(p, newFakeTarget(p.Settings, 8), recorderFunc(func(history.Event) {}))
		scheduleEvents(n, fault.EventReceivingSnapshot)
		time.AfterFunc(time.Second, func() { //nolint:forbidigo // virtual time
			n.ReportEvent(fault.EventAppendingLog, "n1")
			n.ReportEvent(fault.EventReleasing, "c5")
		})
		assert.NoError(t, n.InjectFaults(context.Background()))
		assert.Equal(t, VictimCounts{
			"client-pause": {"client releasing": 1}, "pause-leader": {"leader": 1}, "crash": {"follower receiving-snapshot": 1},
		}, n.victimCounts)
	})
}

func TestDeposedLeaderIsInMinority(t *testing.T) {
	for variant, wantLog := range map[string]string{"cut": "", "freeze": "1s pause n1", "kill": "1s crash n1"} {
		target, records := runPlanText(t, "plan 2\nset voters=5\nfault 1 at=1s for=1h depose how="+variant+" with=4 client=c2", nil, nil)
		require.Len(t, records, 1)
		assert.Contains(t, strings.Join(target.callLog, "\n"), wantLog)
		var leaderSide []string
		for _, other := range []string{"n2", "n3", "n4", "n5", "c1", "c2"} {
			if !target.cutLinks[directedLink{"n1", other}] {
				leaderSide = append(leaderSide, other)
			}
		}
		require.Len(t, leaderSide, 2, "the other side keeps a majority")
		assert.Equal(t, "c2", leaderSide[1])
		for _, node := range []string{"n1", "n2", "n3", "n4", "n5"} {
			onLeaderSide := node == "n1" || node == leaderSide[0]
			assert.Equal(t, onLeaderSide, target.cutLinks[directedLink{"c1", node}], node)
			assert.Equal(t, !onLeaderSide, target.cutLinks[directedLink{"c2", node}], node)
			assert.Equal(t, !onLeaderSide, target.cutLinks[directedLink{node, leaderSide[0]}], node)
		}
	}
}
