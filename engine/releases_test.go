package engine

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

// recordedLog is a scenario's log as encoded by a released version.
type recordedLog struct {
	Scenario string
	Limits   Limits
	Entries  []recordedEntry
}

type recordedEntry struct {
	Index, Term uint64
	Batch       []byte
	// Snapshot is the state after the entry.
	Snapshot []byte
}

// During an upgrade, old and new replicas apply the same log and must reach the same state. If this
// test fails, do not update the fixture. Gate the new behavior on a new ClusterVersion instead.
func TestReleasedLogsReplayIdentically(t *testing.T) {
	testenv.ForEachReleaseFixture(t, "logs", recordScenarioLogs, func(t *testing.T, logs []recordedLog) {
		for _, log := range logs {
			t.Run(log.Scenario, log.replay)
		}
	})
}

func (l recordedLog) replay(t *testing.T) {
	cfg := Config{Epoch: 1, Limits: l.Limits}
	e := New(cfg)
	for _, entry := range l.Entries {
		batch, err := DecodeBatch(entry.Batch)
		require.NoError(t, err)
		e.AdvanceIndex(entry.Index - 1)
		e.Apply(Entry{Index: entry.Index, Term: entry.Term, Batch: batch})
		released, err := Restore(bytes.NewReader(entry.Snapshot), cfg)
		require.NoError(t, err)
		require.Equal(t, released.Digest(), e.Digest(), "entry %d diverges from the release: %v", entry.Index, batch.Commands)
	}
}

func recordScenarioLogs(t *testing.T) (logs []recordedLog) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := newScenario(t)
		var entries []recordedEntry
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			response := s.runDirective(d)
			for _, entry := range s.log[len(entries):] { // at most one
				entries = append(entries, recordedEntry{entry.Index, entry.Term, AppendBatch(nil, entry.Batch), encodeSnapshot(t, s.engine)})
			}
			return response
		})
		logs = append(logs, recordedLog{filepath.Base(path), s.limits, entries})
	})
	return logs
}
