package latency

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/admin"
	"lockstep/nodes/tracing"
)

// acquired returns an acquire whose i-th span takes i µs, with the timestamps of the leader and two
// followers. The second follower is slower.
func acquired(index uint64, began int64) (clientTimes, []node) {
	var s clientTimes
	leader, quick, slow := times{}, times{}, times{}
	at := began
	for i, m := range spans {
		at += int64(i) * 1000
		switch m.place {
		case atClient:
			s[m.moment] = at
		case atLeader:
			leader[m.event] = at
		case atFollower:
			quick[m.event], slow[m.event] = at, at+500
		}
	}
	return s, []node{{index: slow}, {index: leader}, {index: quick}}
}

func TestSpansAddUpToTheAcquire(t *testing.T) {
	first, nodes := acquired(7, 1_000_000)
	second, more := acquired(9, 2_000_000)
	for i := range nodes {
		for index, t := range more[i] {
			nodes[i][index] = t
		}
	}
	r := summarize(match([]clientTimes{first, second}, nodes))
	require.Equal(t, 2, r.Whole)
	require.Len(t, r.Spans, len(spans)-1)
	var sum time.Duration
	for i, s := range r.Spans {
		assert.Equal(t, time.Duration(i+1)*time.Microsecond, s.Mean, s.Name)
		assert.Equal(t, s.Mean, s.P50)
		sum += s.Mean
	}
	assert.Equal(t, r.Mean, sum)
	assert.InDelta(t, 1, r.shares(), 1e-9)
	var out strings.Builder
	require.NoError(t, WriteTable(&out, r))
	assert.Contains(t, out.String(), "100.0 %")
	assert.Contains(t, out.String(), "2 of 2 acquires")
}

func TestLeaderThatSyncsFirstAddsNothing(t *testing.T) {
	s, nodes := acquired(7, 1_000_000)
	leader := nodes[1][7]
	leader[tracing.Written] = leader[tracing.Sending] + 1
	nodes[1][7] = leader
	r := summarize(match([]clientTimes{s}, nodes))
	assert.Contains(t, r.Spans, Span{Name: "leader: rest of its own write and sync"})
	assert.InDelta(t, 1, r.shares(), 1e-9)
}

// Acquires with missing or misordered timestamps do not count.
func TestOnlyCompleteTracesCount(t *testing.T) {
	for name, spoil := range map[string]func(s *clientTimes, nodes []node){
		"no node noted it":     func(_ *clientTimes, nodes []node) { delete(nodes[1], 7) },
		"no follower noted it": func(_ *clientTimes, nodes []node) { delete(nodes[0], 7); delete(nodes[2], 7) },
		"an event is missing": func(_ *clientTimes, nodes []node) {
			leader := nodes[1][7]
			leader[tracing.Sending] = 0
			nodes[1][7] = leader
		},
		"a clock went back": func(s *clientTimes, _ []node) { s[wrote] = s[called] - 1 },
		"nothing was read":  func(s *clientTimes, _ []node) { s[read] = 0 },
		"another's entry":   func(s *clientTimes, _ []node) { s[returned] = s[called] + 1 },
	} {
		t.Run(name, func(t *testing.T) {
			s, nodes := acquired(7, 1_000_000)
			spoil(&s, nodes)
			r := summarize(match([]clientTimes{s}, nodes))
			assert.Equal(t, Breakdown{Acquires: 1}, r)
		})
	}
}

func TestAskReadsWhatANodeServes(t *testing.T) {
	clock := clockwork.NewFakeClock()
	recorder := tracing.New(clock, 8)
	recorder.Note(tracing.Closed, 3, 3)
	clock.Advance(time.Millisecond)
	recorder.Note(tracing.Written, 3, 3)
	server := httptest.NewServer(admin.Traces(recorder))
	t.Cleanup(server.Close)
	n, err := ask(t.Context(), server.Listener.Addr().String())
	require.NoError(t, err)
	require.Len(t, n, 1)
	assert.EqualValues(t, time.Millisecond, n[3][tracing.Written]-n[3][tracing.Closed])
	assert.Equal(t, clock.Now().UnixNano(), n[3][tracing.Written])
}

func TestMeasureRefuses(t *testing.T) {
	_, err := Measure(t.Context(), Config{Data: t.TempDir(), Acquires: 1})
	require.ErrorIs(t, err, ErrNoCluster)
	_, err = Measure(context.Background(), Config{Acquires: maxAcquires + 1})
	require.ErrorContains(t, err, "want 1 to 2000")
}
