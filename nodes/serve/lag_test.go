package serve

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
	"lockstep/transport/clocks"
)

// committing is a Raft with a commit index.
type committing struct {
	Raft
	index uint64
}

func (c committing) CommitIndex() uint64 { return c.index }

func TestLagCountsToTheHighestKnownCommit(t *testing.T) {
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason string) { t.Fatal(reason) })
	require.NoError(t, err)
	s := &Server{raft: committing{index: 5}, replica: r, clocks: clocks.Steady()}
	s.fresh.noteCommitted(3)
	require.EqualValues(t, 5, s.knownLag().Entries, "entries have arrived since the last proof")
	s.fresh.noteCommitted(8)
	require.EqualValues(t, 8, s.knownLag().Entries)
}
