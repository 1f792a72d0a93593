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

// appliedEntryLog merges the applied entries recorded by all nodes.
type appliedEntryLog struct {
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

func newAppliedEntryLog() *appliedEntryLog {
	return &appliedEntryLog{
		hashSeed: maphash.MakeSeed(), entriesByIndex: map[uint64]appliedEntry{}, digestsByIndex: map[uint64]string{},
		seenRoleChanges: map[history.Role]bool{},
	}
}

// readAppliedLog reads the log entries that each node applied. An entry's timestamp is the earliest time
// at which any node applied it.
func (cluster *Cluster) readAppliedLog() (*appliedEntryLog, error) {
	log := newAppliedEntryLog()
	cluster.mu.Lock()
	files := slices.Clone(cluster.appliedLogFiles)
	cluster.mu.Unlock()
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
			if !sawEntry && bytes.Contains(line, entryKindJSONPattern) {
				sawEntry = true
				log.recordJoinFromFirstEntry(file.node, line)
			}
		}
	}
	if err := log.emitEntryEvents(); err != nil {
		return nil, err
	}
	for i := range log.events {
		log.events[i].timestamp -= cluster.startTime // nodes do not know when the run began
	}
	return log, nil
}

// recordJoinFromFirstEntry records that a process has joined, based on its first applied entry.
func (a *appliedEntryLog) recordJoinFromFirstEntry(node string, line []byte) {
	if l, err := history.ParseLine(line); err == nil {
		e := l.Event.(history.Entry)
		a.events = append(a.events, timedEvent{
			l.At, history.Participation{Name: node, Activity: history.ParticipationApply, Term: e.Term, Index: e.Index},
		})
	}
}

var entryKindJSONPattern = []byte(`"kind":"entry",`)

// addLine processes one line. Each entry is parsed only once, even if several nodes applied it.
func (a *appliedEntryLog) addLine(node string, line []byte) error {
	head, body, isEntry := bytes.Cut(line, entryKindJSONPattern)
	if isEntry {
		var index uint64
		var at int64
		if _, err := fmt.Sscanf(string(head), `{"seq":%d,"at":%d,`, &index, &at); err != nil {
			return fmt.Errorf("%w: %.60q", err, line)
		}
		a.addEntry(index, appliedEntry{time.Duration(at), node, line, maphash.Bytes(a.hashSeed, body)})
		return nil
	}
	l, err := history.ParseLine(line)
	if err != nil {
		return err
	}
	switch e := l.Event.(type) {
	case history.Applied:
		a.addDigest(l.At, e)
	case history.Role:
		if !a.seenRoleChanges[e] { // deduplicate across nodes and restarts
			a.seenRoleChanges[e] = true
			a.events = append(a.events, timedEvent{l.At, e})
		}
	default:
		return fmt.Errorf("%w: unexpected %v in a file of applied entries", history.ErrInvalidValue, l.Kind())
	}
	return nil
}

func (a *appliedEntryLog) addEntry(index uint64, e appliedEntry) {
	first, ok := a.entriesByIndex[index]
	if ok {
		a.comparisonCount++
		if first.bodyHash != e.bodyHash && len(a.mismatches) < maxReportedMismatches {
			const format = "at index %d %s applied a different entry, or got a different result, than %s: %.300s and %.300s"
			a.mismatches = append(a.mismatches, fmt.Sprintf(format, index, e.node, first.node, e.rawLine, first.rawLine))
		}
	}
	if !ok || e.appliedAt < first.appliedAt {
		a.entriesByIndex[index] = e
	}
}

func (a *appliedEntryLog) addDigest(at time.Duration, e history.Applied) {
	first, ok := a.digestsByIndex[e.Index]
	if !ok {
		a.digestsByIndex[e.Index] = e.Digest
		a.events = append(a.events, timedEvent{at, e})
		return
	}
	a.comparisonCount++
	if first != e.Digest {
		a.events = append(a.events, timedEvent{at, e}) // record the mismatch for the replica-state oracle
	}
}

const maxReportedMismatches = 10

// emitEntryEvents parses the entries in order of their index.
func (a *appliedEntryLog) emitEntryEvents() error {
	for _, i := range slices.Sorted(maps.Keys(a.entriesByIndex)) {
		e := a.entriesByIndex[i]
		l, err := history.ParseLine(e.rawLine)
		if err != nil {
			return fmt.Errorf("process: entry %d of %s: %w", i, e.node, err)
		}
		a.events = append(a.events, timedEvent{e.appliedAt, l.Event})
	}
	return nil
}
