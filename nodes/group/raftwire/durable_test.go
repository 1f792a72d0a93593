package raftwire

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire/memstore"
)

func TestVoteIsDurable(t *testing.T) {
	disk := memstore.New()
	s, err := openStableStore(disk, newTestGuard(newHaltRecorder()))
	require.NoError(t, err)
	require.NoError(t, s.SetUint64([]byte(keyVoteTerm), 7))
	require.NoError(t, s.Set([]byte(keyVoteCandidate), []byte("n2")))
	requireVote(t, s, 7, "n2")
	again, err := openStableStore(disk, newTestGuard(newHaltRecorder()))
	require.NoError(t, err)
	require.Equal(t, uint64(7), again.vote.term)
}

func TestTermIsDurable(t *testing.T) {
	disk := memstore.New()
	s, err := openStableStore(disk, newTestGuard(newHaltRecorder()))
	require.NoError(t, err)
	require.NoError(t, s.SetUint64([]byte(keyCurrentTerm), 7))
	again, err := openStableStore(disk, newTestGuard(newHaltRecorder()))
	require.NoError(t, err)
	require.Equal(t, uint64(7), again.term)
}

func TestDamagedEntryHaltsTheNode(t *testing.T) {
	h, disk := newHaltRecorder(), memstore.New()
	newLogWithEntries(t, h, disk, 1, 1, 1, 1)
	disk.CorruptEntry(2, func(e *raft.Log) { e.Data[0] ^= 1 })
	done := make(chan struct{})
	go func() {
		defer close(done)
		newLogStore(disk, newTestGuard(h)).GetLog(2, new(raft.Log)) //nolint:errcheck // it halts or returns
	}()
	<-done
	require.Contains(t, h.firstReason(), "damaged")
}

func TestSnapshotThatIsNotNeededIsDropped(t *testing.T) {
	g := newTestDispatcher(t, newHaltRecorder(), 6, []uint64{2, 2, 2, 3, 3}, logPosition{})
	acceptAllRPCs(t, g)
	_, dropped, err := g.installSnapshot(t.Context(), newInstallRequest(5, 8, 2, 4), strings.NewReader("data"))
	require.NoError(t, err)
	require.True(t, dropped)
}

func TestLogInconsistentWithSnapshotIsDeleted(t *testing.T) {
	s := newLogWithEntries(t, newHaltRecorder(), memstore.New(), 6, 1, 1, 1, 1)
	require.NoError(t, reconcileLogWithSnapshot(s, logPosition{8, 2}, discardLogger()))
	last, err := s.LastIndex()
	require.NoError(t, err)
	require.Zero(t, last)
}
