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

// Diverge simulates memory corruption on a stopped node. It replays the log, converting each
// occurrence of the given text to uppercase, and saves the result as a snapshot with valid checksums.
// The node must have its complete log and no snapshot.
func Diverge(tb testing.TB, stores raftwire.Stores, text string) {
	tb.Helper()
	r, err := replica.New(engine.DefaultConfig(Epoch), logger(), func(reason error) { tb.Fatal(reason) })
	require.NoError(tb, err)
	machine := &misreader{Replica: r, text: []byte(text)}
	end, err := raftwire.Replay(stores, machine)
	require.NoError(tb, err)
	require.True(tb, machine.misread, "the log does not contain %q", text)
	var members raft.Log
	require.NoError(tb, stores.Log.GetLog(machine.configuration, &members))
	sink, err := stores.Snapshots.Create(
		raft.SnapshotVersionMax, end.Index, end.Term, raft.DecodeConfiguration(members.Data), members.Index, nil)
	require.NoError(tb, err)
	require.NoError(tb, snapshotfile.Write(sink, end.Index, end.Term, r.View()))
	require.NoError(tb, sink.Close())
}

type misreader struct {
	*replica.Replica
	text    []byte
	misread bool
	// configuration is the index of the last configuration entry.
	configuration uint64
}

// Apply implements raftwire.Machine.
func (m *misreader) Apply(index, term uint64, data []byte) any {
	m.misread = m.misread || bytes.Contains(data, m.text)
	return m.Replica.Apply(index, term, bytes.ReplaceAll(data, m.text, bytes.ToUpper(m.text)))
}

// NoteConfiguration implements raftwire.Machine.
func (m *misreader) NoteConfiguration(index uint64) {
	m.configuration = index
	m.Replica.NoteConfiguration(index)
}
