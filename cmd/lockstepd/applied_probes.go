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

// appliedVariable is the environment variable that names the file for recording applied entries.
const appliedVariable = "LOCKSTEP_APPLIED"

// applied returns a sink that records applied entries for chaos/process, or nil if no file is
// configured. It is excluded from production builds.
func applied(s *nodeconfig.Settings) (replica.Sink, error) {
	path := os.Getenv(appliedVariable)
	if path == "" {
		return nil, nil //nolint:nilnil // recording is disabled
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("applied: %w", err)
	}
	w := &appliedFile{node: s.Node, file: file}
	w.lines = history.NewWriter(&w.pending)
	return w, nil
}

// appliedFile records each applied entry, timestamped with the clock shared by all processes. The
// record is written before the rest of the node sees the entry, so killing the process cannot lose an
// entry whose effects were visible.
type appliedFile struct {
	node    string
	file    *os.File
	pending bytes.Buffer
	lines   *history.Writer
}

var _ replica.Sink = (*appliedFile)(nil)

// OnApply implements replica.Sink.
func (w *appliedFile) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	at := system.SharedMonotonicTime()
	w.take(a.Entry.Index, at, historyconv.ConvertEntry(a))
	for i, c := range a.Entry.Commands {
		tracker, is := c.(*engine.BecomeLeader)
		if _, taken := a.Outcome.Results[i].(*engine.BecameLeader); is && taken && tracker.Node == w.node {
			w.take(a.Entry.Index, at, history.Role{Node: tracker.Node, Term: tracker.Term, Leader: true, Serving: true})
		}
	}
	w.applied(at, e)
}

// OnRestore implements replica.Sink.
func (w *appliedFile) OnRestore(e *engine.Engine) { w.applied(system.SharedMonotonicTime(), e) }

func (w *appliedFile) applied(at time.Duration, e *engine.Engine) {
	w.take(e.Index(), at, history.Applied{Node: w.node, Index: e.Index(), Digest: fmt.Sprintf("%016x", e.Digest())})
	if _, err := w.file.Write(w.pending.Bytes()); err != nil {
		panic("applied: " + err.Error()) // an unrecorded entry must not take effect
	}
	w.pending.Reset()
}

// take appends an event as a self-contained line, tagged with its log index.
func (w *appliedFile) take(index uint64, at time.Duration, e history.Event) {
	if err := w.lines.WriteLine(history.Line{Seq: index, At: at, Event: e}); err != nil {
		panic("applied: " + err.Error()) // every event can be encoded
	}
}
