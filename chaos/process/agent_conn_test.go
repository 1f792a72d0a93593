//go:build unix

package process

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/process/agent"
	"lockstep/chaos/workload"
	"lockstep/linearizability/history"
)

// newTestAgentConn returns a connection without a process, and a counter of the messages sent to it.
func newTestAgentConn() (conn *agentConn, cluster *Cluster, sentCount *int) {
	now := time.Duration(0)
	sentCount = new(int)
	cluster = &Cluster{resources: workload.NewGuardedResources()}
	conn = &agentConn{
		client: &clientMachine{machine: machine{name: "c1", cluster: cluster}},
		events: &eventLog{now: func() time.Duration { now++; return now }}, writesByID: map[uint64]*resourceWrite{},
		writeStdin: func([]byte) { *sentCount++ },
	}
	return conn, cluster, sentCount
}

func sendAgentRequest(t *testing.T, conn *agentConn, m agent.Request) {
	t.Helper()
	body, err := json.Marshal(m)
	require.NoError(t, err)
	conn.handleLine(append([]byte{agent.LinePrefixRequest}, body...))
}

func TestParentFencesResourceWrites(t *testing.T) {
	conn, cluster, sentCount := newTestAgentConn()
	sendAgentRequest(t, conn, agent.Request{ID: 1, ResourceWrite: &history.ResourceWrite{Path: "/a", Token: 5, Floor: 3}})
	sendAgentRequest(t, conn, agent.Request{ID: 2, ResourceWrite: &history.ResourceWrite{Path: "/a", Token: 9, Floor: 5}})
	sendAgentRequest(t, conn, agent.Request{ID: 3, ResourceWrite: &history.ResourceWrite{Path: "/a", Token: 5, Floor: 3}})
	sendAgentRequest(t, conn, agent.Request{ID: 2, GrantStillValid: true})
	require.NoError(t, cluster.firstHarnessErr())
	accepted, valid := map[uint64][]bool{}, map[uint64]bool{}
	for _, p := range conn.reportedEvents() {
		a := p.event.(history.ResourceWrite)
		accepted[a.Token] = append(accepted[a.Token], a.Accepted)
		valid[a.Token] = a.GrantValid
	}
	assert.ElementsMatch(t, []bool{true, false}, accepted[5], "after the floor 5 token 5 is rejected")
	assert.Equal(t, []bool{true}, accepted[9])
	assert.Equal(t, map[uint64]bool{5: false, 9: true}, valid)
	assert.Equal(t, 3, *sentCount, "each action gets a response")
}

func TestAgentEventsAreRecorded(t *testing.T) {
	conn, cluster, _ := newTestAgentConn()
	conn.handleLine([]byte(`E{"seq":1,"at":77,"kind":"return","op":3,"outcome":"ok"}`))
	require.NoError(t, cluster.firstHarnessErr())
	require.Len(t, conn.reportedEvents(), 1)
	assert.Equal(t, time.Duration(77), conn.reportedEvents()[0].timestamp)
	sendAgentRequest(t, conn, agent.Request{Done: true})
	assert.True(t, conn.workloadDone)
}

func TestInvalidEventFailsRun(t *testing.T) {
	for _, line := range []string{"hello", "E{", "S{", `E{"seq":1,"at":1,"kind":"nothing"}`} {
		conn, cluster, _ := newTestAgentConn()
		conn.handleLine([]byte(line))
		require.Error(t, cluster.firstHarnessErr(), line)
	}
}
