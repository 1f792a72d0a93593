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

// newTestSession returns a session without a process, and a counter of the messages sent to it.
func newTestSession() (s *session, w *Cluster, told *int) {
	moment := time.Duration(0)
	told = new(int)
	w = &Cluster{resources: workload.NewGuarded()}
	s = &session{
		client: &clientProcess{machine: machine{name: "c1", world: w}},
		book:   &eventLog{now: func() time.Duration { moment++; return moment }}, acts: map[uint64]*act{}, tell: func([]byte) { *told++ },
	}
	return s, w, told
}

func sendRequest(t *testing.T, s *session, m agent.Request) {
	t.Helper()
	body, err := json.Marshal(m)
	require.NoError(t, err)
	s.line(append([]byte{agent.LetterSay}, body...))
}

func TestActsAreDecidedInOnePlace(t *testing.T) {
	s, w, told := newTestSession()
	sendRequest(t, s, agent.Request{ID: 1, ResourceWrite: &history.ResourceWrite{Path: "/a", Token: 5, Floor: 3}})
	sendRequest(t, s, agent.Request{ID: 2, ResourceWrite: &history.ResourceWrite{Path: "/a", Token: 9, Floor: 5}})
	sendRequest(t, s, agent.Request{ID: 3, ResourceWrite: &history.ResourceWrite{Path: "/a", Token: 5, Floor: 3}})
	sendRequest(t, s, agent.Request{ID: 2, StillValid: true})
	require.NoError(t, w.isBroken())
	accepted, valid := map[uint64][]bool{}, map[uint64]bool{}
	for _, p := range s.reportedEvents() {
		a := p.event.(history.ResourceWrite)
		accepted[a.Token] = append(accepted[a.Token], a.Accepted)
		valid[a.Token] = a.GrantValid
	}
	assert.ElementsMatch(t, []bool{true, false}, accepted[5], "after the floor 5 token 5 is rejected")
	assert.Equal(t, []bool{true}, accepted[9])
	assert.Equal(t, map[uint64]bool{5: false, 9: true}, valid)
	assert.Equal(t, 3, *told, "each action gets a response")
}

func TestEventsAreRecorded(t *testing.T) {
	s, w, _ := newTestSession()
	s.line([]byte(`E{"seq":1,"at":77,"kind":"return","op":3,"outcome":"ok"}`))
	require.NoError(t, w.isBroken())
	require.Len(t, s.reportedEvents(), 1)
	assert.Equal(t, time.Duration(77), s.reportedEvents()[0].at)
	sendRequest(t, s, agent.Request{Done: true})
	assert.True(t, s.done)
}

func TestInvalidEventFailsRun(t *testing.T) {
	for _, line := range []string{"hello", "E{", "S{", `E{"seq":1,"at":1,"kind":"nothing"}`} {
		s, w, _ := newTestSession()
		s.line([]byte(line))
		require.Error(t, w.isBroken(), line)
	}
}
