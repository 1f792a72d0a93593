package serve

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/diagnosis"
	"lockstep/nodes/group/replica"
	"lockstep/transport/clocks"
)

type fakeCommitRaft struct {
	Raft
	commitIndex uint64
}

func (c fakeCommitRaft) CommitIndex() uint64 { return c.commitIndex }

func TestLagUsesHighestKnownCommit(t *testing.T) {
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { t.Fatal(reason) })
	require.NoError(t, err)
	s := &Server{raft: fakeCommitRaft{commitIndex: 5}, replica: r, clocks: clocks.AllMonotonic()}
	s.updateLag(&lockstepv1.ReadIndexReply{Index: 3})
	require.EqualValues(t, 5, s.lastKnownLag().EntriesBehind, "entries have arrived since the last ReadIndex")
	s.updateLag(&lockstepv1.ReadIndexReply{Index: 8})
	require.EqualValues(t, 8, s.lastKnownLag().EntriesBehind)
}

func TestLagThresholdIndexTrailsByMaxLag(t *testing.T) {
	var times applyTimeHistory
	start := time.Unix(1, 0)
	at := func(index uint64) time.Time { return start.Add(time.Duration(index) * time.Millisecond) }
	for index := range uint64(10_000) {
		times.recordIndex(index, at(index))
	}
	assert.EqualValues(t, 6999, times.lagThresholdIndex(at(10_000)))
	assert.LessOrEqual(t, len(times.recentSamples), int(diagnosis.MaxApplyLag/applyTimeResolution))

	later := start.Add(time.Hour)
	times.recordIndex(10_000, later)
	assert.EqualValues(t, 9999, times.lagThresholdIndex(later.Add(diagnosis.MaxApplyLag-1)), "an idle period does not age the next entry")
	assert.EqualValues(t, 10_000, times.lagThresholdIndex(later.Add(diagnosis.MaxApplyLag+applyTimeResolution)))
}

func TestLaggingDoesNotFlapNearTheLimit(t *testing.T) {
	var state replicationLagTracker
	start := time.Unix(1, 0)
	isLagging := func(applied uint64, after time.Duration) bool {
		state.recordReadIndex(&lockstepv1.ReadIndexReply{Index: 9, LagThresholdIndex: 7}, applied, start.Add(after))
		_, ok := state.currentLag()
		return ok
	}
	assert.False(t, isLagging(7, 0))
	assert.True(t, isLagging(6, 0))
	assert.True(t, isLagging(7, diagnosis.MaxApplyLag-1))
	assert.False(t, isLagging(7, diagnosis.MaxApplyLag))
}
