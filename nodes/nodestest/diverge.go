package nodestest

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/snapshotfile"
)

// CorruptReplica simulates memory corruption on a stopped node. It replays the log, converting each
// occurrence of the given text to uppercase, and saves the result as a snapshot with valid checksums.
// The node must have its complete log and no snapshot.
func CorruptReplica(tb testing.TB, stores raftwire.Stores, text string) {
	tb.Helper()
	r, err := replica.New(engine.DefaultConfig(DefaultEpoch), newLogger(), func(reason error) { tb.Fatal(reason) })
	require.NoError(tb, err)
	machine := &corruptingStateMachine{Replica: r, textToCorrupt: []byte(text)}
	end, err := raftwire.ReplayStores(stores, machine)
	require.NoError(tb, err)
	require.True(tb, machine.hasCorrupted, "the log does not contain %q", text)
	var members raft.Log
	require.NoError(tb, stores.Log.GetLog(machine.lastConfigIndex, &members))
	sink, err := stores.Snapshots.Create(
		raft.SnapshotVersionMax, end.Index, end.Term, raft.DecodeConfiguration(members.Data), members.Index, nil)
	require.NoError(tb, err)
	require.NoError(tb, snapshotfile.Write(sink, end.Index, end.Term, r.View()))
	require.NoError(tb, sink.Close())
}

type corruptingStateMachine struct {
	*replica.Replica
	textToCorrupt   []byte
	hasCorrupted    bool
	lastConfigIndex uint64
}

// Apply implements raftwire.StateMachine.
func (m *corruptingStateMachine) Apply(index, term uint64, data []byte) any {
	m.hasCorrupted = m.hasCorrupted || bytes.Contains(data, m.textToCorrupt)
	return m.Replica.Apply(index, term, bytes.ReplaceAll(data, m.textToCorrupt, bytes.ToUpper(m.textToCorrupt)))
}

// ApplyConfiguration implements raftwire.StateMachine.
func (m *corruptingStateMachine) ApplyConfiguration(index uint64) {
	m.lastConfigIndex = index
	m.Replica.ApplyConfiguration(index)
}
