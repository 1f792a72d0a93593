//go:build unix

package process

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"maps"
	"os"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// appliedLog merges the applied entries recorded by all nodes.
type appliedLog struct {
	events []timedEvent
	// comparisonCount counts cross-process comparisons, and mismatches describes those that failed.
	comparisonCount uint64
	mismatches      []string

	hashSeed        maphash.Seed
	entriesByIndex  map[uint64]appliedEntry
	digestsByIndex  map[uint64]string
	seenRoleChanges map[history.Role]bool
}

type appliedEntry struct {
	appliedAt time.Duration
	node      string
	rawLine   []byte
	bodyHash  uint64
}

func newAppliedLog() *appliedLog {
	return &appliedLog{
		hashSeed: maphash.MakeSeed(), entriesByIndex: map[uint64]appliedEntry{}, digestsByIndex: map[uint64]string{}, seenRoleChanges: map[history.Role]bool{},
	}
}

// readAppliedLog reads the log entries that each node applied. An entry's timestamp is the earliest time
// at which any node applied it.
func (w *Cluster) readAppliedLog() (*appliedLog, error) {
	log := newAppliedLog()
	w.mu.Lock()
	files := slices.Clone(w.appliedLogFiles)
	w.mu.Unlock()
	for _, file := range files {
		text, err := os.ReadFile(file.path)
		if os.IsNotExist(err) {
			continue // it was killed before it applied an entry
		}
		if err != nil {
			return nil, fmt.Errorf("process: %w", err)
		}
		sawEntry := false
		for line := range bytes.Lines(text) {
			line, isComplete := bytes.CutSuffix(line, []byte("\n"))
			if !isComplete {
				break // a partially recorded entry was never visible to other processes
			}
			if err := log.addLine(file.node, line); err != nil {
				return nil, fmt.Errorf("process: %s: %w", file.path, err)
			}
			if !sawEntry && bytes.Contains(line, entryKindMarker) {
				sawEntry = true
				log.recordFirstEntry(file.node, line)
			}
		}
	}
	if err := log.emitEntryEvents(); err != nil {
		return nil, err
	}
	for i := range log.events {
		log.events[i].timestamp -= w.startTime // nodes do not know when the run began
	}
	return log, nil
}

// recordFirstEntry records that a process has joined, based on its first applied entry.
func (t *appliedLog) recordFirstEntry(node string, line []byte) {
	if l, err := history.ParseLine(line); err == nil {
		e := l.Event.(history.Entry)
		t.events = append(t.events, timedEvent{
			l.At, history.Participation{Name: node, Activity: history.ParticipationApply, Term: e.Term, Index: e.Index},
		})
	}
}

var entryKindMarker = []byte(`"kind":"entry",`)

// addLine processes one line. Each entry is parsed only once, even if several nodes applied it.
func (t *appliedLog) addLine(node string, line []byte) error {
	head, body, isEntry := bytes.Cut(line, entryKindMarker)
	if isEntry {
		var index uint64
		var at int64
		if _, err := fmt.Sscanf(string(head), `{"seq":%d,"at":%d,`, &index, &at); err != nil {
			return fmt.Errorf("%w: %.60q", err, line)
		}
		t.addEntry(index, appliedEntry{time.Duration(at), node, line, maphash.Bytes(t.hashSeed, body)})
		return nil
	}
	l, err := history.ParseLine(line)
	if err != nil {
		return err
	}
	switch e := l.Event.(type) {
	case history.Applied:
		t.addDigest(l.At, e)
	case history.Role:
		if !t.seenRoleChanges[e] { // deduplicate across nodes and restarts
			t.seenRoleChanges[e] = true
			t.events = append(t.events, timedEvent{l.At, e})
		}
	default:
		return fmt.Errorf("%w: unexpected %v in a file of applied entries", history.ErrInvalidValue, l.Kind())
	}
	return nil
}

func (t *appliedLog) addEntry(index uint64, e appliedEntry) {
	first, ok := t.entriesByIndex[index]
	if ok {
		t.comparisonCount++
		if first.bodyHash != e.bodyHash && len(t.mismatches) < maxReportedMismatches {
			const format = "at index %d %s applied a different entry, or got a different result, than %s: %.300s and %.300s"
			t.mismatches = append(t.mismatches, fmt.Sprintf(format, index, e.node, first.node, e.rawLine, first.rawLine))
		}
	}
	if !ok || e.appliedAt < first.appliedAt {
		t.entriesByIndex[index] = e
	}
}

func (t *appliedLog) addDigest(at time.Duration, e history.Applied) {
	first, ok := t.digestsByIndex[e.Index]
	if !ok {
		t.digestsByIndex[e.Index] = e.Digest
		t.events = append(t.events, timedEvent{at, e})
		return
	}
	t.comparisonCount++
	if first != e.Digest {
		t.events = append(t.events, timedEvent{at, e}) // record the mismatch for the replica-state oracle
	}
}

const maxReportedMismatches = 10

// emitEntryEvents parses the entries in order of their index.
func (t *appliedLog) emitEntryEvents() error {
	for _, i := range slices.Sorted(maps.Keys(t.entriesByIndex)) {
		e := t.entriesByIndex[i]
		l, err := history.ParseLine(e.rawLine)
		if err != nil {
			return fmt.Errorf("process: entry %d of %s: %w", i, e.node, err)
		}
		t.events = append(t.events, timedEvent{e.appliedAt, l.Event})
	}
	return nil
}
