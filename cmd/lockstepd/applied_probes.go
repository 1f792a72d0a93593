//go:build unix && probes

package main

import (
	"bytes"
	"fmt"
	"os"
	"time"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes/group/replica"
	"lockstep/sim/historyconv"
	"lockstep/transport/clocks/system"
)

const appliedEntriesFileEnvVar = "LOCKSTEP_APPLIED"

// newAppliedEntrySink returns a sink that records applied entries for chaos/process, or nil if no file is
// configured. It is excluded from production builds.
func newAppliedEntrySink(s *nodeconfig.Settings) (replica.ApplySink, error) {
	path := os.Getenv(appliedEntriesFileEnvVar)
	if path == "" {
		return nil, nil //nolint:nilnil // recording is disabled
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("applied: %w", err)
	}
	w := &appliedEntryRecorder{nodeID: s.NodeID, file: file}
	w.historyWriter = history.NewWriter(&w.pendingLines)
	return w, nil
}

// appliedEntryRecorder records each applied entry, timestamped with the clock shared by all processes. The
// record is written before the rest of the node sees the entry, so killing the process cannot lose an
// entry whose effects were visible.
type appliedEntryRecorder struct {
	nodeID        string
	file          *os.File
	pendingLines  bytes.Buffer
	historyWriter *history.Writer
}

var _ replica.ApplySink = (*appliedEntryRecorder)(nil)

// OnApply implements replica.ApplySink.
func (r *appliedEntryRecorder) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	at := system.SharedMonotonicTime()
	r.appendEvent(a.Entry.Index, at, historyconv.ConvertEntry(a))
	for i, c := range a.Entry.Commands {
		cmd, isBecomeLeader := c.(*engine.BecomeLeader)
		if _, succeeded := a.Outcome.Results[i].(*engine.BecameLeader); isBecomeLeader && succeeded && cmd.Node == r.nodeID {
			r.appendEvent(a.Entry.Index, at, history.Role{Node: cmd.Node, Term: cmd.Term, Leader: true, Serving: true})
		}
	}
	r.recordDigestAndFlush(at, e)
}

// OnRestore implements replica.ApplySink.
func (r *appliedEntryRecorder) OnRestore(e *engine.Engine) {
	r.recordDigestAndFlush(system.SharedMonotonicTime(), e)
}

func (r *appliedEntryRecorder) recordDigestAndFlush(at time.Duration, e *engine.Engine) {
	r.appendEvent(e.Index(), at, history.Applied{Node: r.nodeID, Index: e.Index(), Digest: fmt.Sprintf("%016x", e.Digest())})
	if _, err := r.file.Write(r.pendingLines.Bytes()); err != nil {
		panic("applied: " + err.Error()) // an unrecorded entry must not take effect
	}
	r.pendingLines.Reset()
}

// appendEvent appends an event as a self-contained line, tagged with its log index.
func (r *appliedEntryRecorder) appendEvent(index uint64, at time.Duration, e history.Event) {
	if err := r.historyWriter.WriteLine(history.Line{Seq: index, At: at, Event: e}); err != nil {
		panic("applied: " + err.Error()) // every event can be encoded
	}
}
