package top

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/cmd/internal/render"
	"lockstep/nodes/nodestest"
)

func TestSamplerReportsRatesAndTopLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		cl, _ := c.Connect(t)
		s := c.Session(t, client.WithLabel("builder"))
		nodes := func(ctx context.Context, c *client.Cluster) []render.NodeStatus {
			status, err := admin.New(c).Status(ctx, "")
			require.NoError(t, err)
			return []render.NodeStatus{{Node: status.Node, Status: &status}}
		}
		sampler := &Sampler{Client: cl, FetchNodeStatuses: nodes, Prefix: "/jobs"}
		first, err := sampler.Sample(t.Context())
		require.NoError(t, err)
		assert.Zero(t, first.SamplePeriod)
		for i := range 10 {
			_, err := s.Lock(fmt.Sprintf("/jobs/%d", i)).Acquire(t.Context())
			require.NoError(t, err)
		}
		_, err = s.Lock("/other").Acquire(t.Context())
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		second, err := sampler.Sample(t.Context())
		require.NoError(t, err)
		assert.InDelta(t, 11.0/5, second.GrantsPerSecond, 0.01)
		assert.Len(t, second.Locks, 10)
		assert.Equal(t, "builder", second.Locks[0].OldestHolder)
		assert.InDelta(t, 5, second.Locks[0].HoldTime.Seconds(), 0.1)
		for i := range 2 * maxRowsPerSortOrder { // these sort before the contended lock
			_, err := s.Lock(fmt.Sprintf("/jobs/1-%d", i)).Acquire(t.Context())
			require.NoError(t, err)
		}
		_, err = cl.AcquireLease(t.Context(), client.LeaseRequest{Path: "/jobs/1-199"}, client.WithWait(0))
		require.ErrorIs(t, err, client.ErrHeld)

		waits, stop := context.WithTimeout(t.Context(), 3*time.Second)
		defer stop()
		time.AfterFunc(2*time.Second, func() {
			third, err := sampler.Sample(t.Context())
			assert.NoError(t, err)
			third.Sort(render.SortByQueueLength)
			assert.Equal(t, "/jobs/7", third.Locks[0].Path)
			assert.Equal(t, "/jobs/1-199", third.Locks[1].Path, "it has rejected an attempt")
			assert.Equal(t, "tester", third.Locks[0].FirstWaiter)
			assert.InDelta(t, 2, third.Locks[0].WaitTime.Seconds(), 0.1)
		})
		_, err = c.Session(t, client.WithLabel("tester")).Lock("/jobs/7").Acquire(waits)
		require.Error(t, err)
	})
}

// applyMessages applies messages to the screen and returns it with the last command.
func applyMessages(s tea.Model, messages ...tea.Msg) (next tea.Model, cmd tea.Cmd) {
	for _, m := range messages {
		s, cmd = s.Update(m)
	}
	return s, cmd
}

func keyPressMsg(r rune) tea.Msg { return tea.KeyPressMsg{Code: r, Text: string(r)} }

func TestScreenRendersAndHandlesKeys(t *testing.T) {
	busy := render.TopSample{
		Cluster: render.ClusterStatus{
			Cluster: "dev", Leader: "n1", HasQuorum: true, Nodes: []render.NodeStatus{{Node: "n1", Status: new(admin.Status)}},
		},
	}
	for i := range 100 {
		busy.Locks = append(busy.Locks,
			render.TopLock{Path: fmt.Sprintf("/q%d", i), WaiterCount: uint32(i), HoldTime: time.Duration(100 - i), HolderCount: 1})
		busy.Sessions = append(busy.Sessions, render.TopSession{Session: client.SessionID(i), GrantCount: 1})
	}
	s := tea.Model(newScreenModel(t.Context(),
		Config{RefreshInterval: time.Second, SortOrder: render.SortByQueueLength, FormatError: error.Error}))
	s, next := applyMessages(s, tea.WindowSizeMsg{Width: 60, Height: 20}, sampleResultMsg{sample: busy})
	require.NotNil(t, next, "the next sample is not scheduled")
	text := func() string { return s.View().Content }
	assert.Contains(t, text(), "/q99 ")
	assert.NotContains(t, text(), "/q1 ")
	assert.Equal(t, 20, strings.Count(text(), "\n")+1, "it fills the screen:\n%s", text())
	assert.True(t, s.View().AltScreen)

	s, _ = applyMessages(s, keyPressMsg('s'), keyPressMsg('s'))
	assert.Contains(t, text(), "Locks by hold")
	assert.Contains(t, text(), "/q0 ")

	s, _ = applyMessages(s, sampleResultMsg{err: errors.New("no node answers")})
	assert.Contains(t, text(), "no node answers")
	assert.Contains(t, text(), "/q0 ", "the last sample stays")

	s, next = applyMessages(s, sampleDueMsg(1))
	assert.Nil(t, next, "the timer of an earlier sample")
	s, next = applyMessages(s, tea.KeyPressMsg{Code: tea.KeySpace, Text: " "})
	assert.NotNil(t, next)
	_, next = applyMessages(s, tea.KeyPressMsg{Code: tea.KeySpace, Text: " "})
	assert.Nil(t, next, "one sample at a time")

	for name, c := range map[string]struct {
		key  tea.Msg
		want tea.Msg
	}{
		"q":                      {keyPressMsg('q'), tea.QuitMsg{}},
		"ctrl-c":                 {tea.KeyPressMsg{Code: 'c', Mod: tea.ModCtrl}, tea.QuitMsg{}},
		"ctrl-z":                 {tea.KeyPressMsg{Code: 'z', Mod: tea.ModCtrl}, tea.SuspendMsg{}},
		"a rejected certificate": {sampleResultMsg{err: client.ErrNotPermitted}, tea.QuitMsg{}},
	} {
		_, next := applyMessages(s, c.key)
		if assert.NotNil(t, next, name) {
			assert.Equal(t, c.want, next(), name)
		}
	}
}
