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
	// checks counts cross-process comparisons, and disagreements lists the mismatches.
	checks        uint64
	disagreements []string

	seed    maphash.Seed
	entries map[uint64]seenEntry
	digests map[uint64]string
	roles   map[history.Role]bool
}

type seenEntry struct {
	at   time.Duration
	node string
	line []byte
	sum  uint64
}

func newTestimony() *appliedLog {
	return &appliedLog{
		seed: maphash.MakeSeed(), entries: map[uint64]seenEntry{}, digests: map[uint64]string{}, roles: map[history.Role]bool{},
	}
}

// readApplied reads the log entries that each node applied. An entry's timestamp is the earliest time
// at which any node applied it.
func (w *Cluster) readApplied() (*appliedLog, error) {
	t := newTestimony()
	w.mu.Lock()
	applied := slices.Clone(w.applied)
	w.mu.Unlock()
	for _, one := range applied {
		text, err := os.ReadFile(one.path)
		if os.IsNotExist(err) {
			continue // it was killed before it applied an entry
		}
		if err != nil {
			return nil, fmt.Errorf("process: %w", err)
		}
		begun := false
		for line := range bytes.Lines(text) {
			line, whole := bytes.CutSuffix(line, []byte("\n"))
			if !whole {
				break // a partially recorded entry was never visible to other processes
			}
			if err := t.line(one.node, line); err != nil {
				return nil, fmt.Errorf("process: %s: %w", one.path, err)
			}
			if !begun && bytes.Contains(line, entryMark) {
				begun = true
				t.begins(one.node, line)
			}
		}
	}
	if err := t.finish(); err != nil {
		return nil, err
	}
	for i := range t.events {
		t.events[i].at -= w.began // nodes do not know when the run began
	}
	return t, nil
}

// begins records that a process has joined, based on its first applied entry.
func (t *appliedLog) begins(node string, line []byte) {
	if l, err := history.ParseLine(line); err == nil {
		e := l.Event.(history.Entry)
		t.events = append(t.events, timedEvent{
			l.At, history.Participation{Name: node, Activity: history.ParticipationApply, Term: e.Term, Index: e.Index},
		})
	}
}

var entryMark = []byte(`"kind":"entry",`)

// line processes one line. Each entry is parsed only once, even if several nodes applied it.
func (t *appliedLog) line(node string, line []byte) error {
	head, body, isEntry := bytes.Cut(line, entryMark)
	if isEntry {
		var index uint64
		var at int64
		if _, err := fmt.Sscanf(string(head), `{"seq":%d,"at":%d,`, &index, &at); err != nil {
			return fmt.Errorf("%w: %.60q", err, line)
		}
		t.entry(index, seenEntry{time.Duration(at), node, line, maphash.Bytes(t.seed, body)})
		return nil
	}
	l, err := history.ParseLine(line)
	if err != nil {
		return err
	}
	switch e := l.Event.(type) {
	case history.Applied:
		t.applied(l.At, e)
	case history.Role:
		if !t.roles[e] { // deduplicate across nodes and restarts
			t.roles[e] = true
			t.events = append(t.events, timedEvent{l.At, e})
		}
	default:
		return fmt.Errorf("%w: unexpected %v in a file of applied entries", history.ErrInvalidValue, l.Kind())
	}
	return nil
}

func (t *appliedLog) entry(index uint64, e seenEntry) {
	first, known := t.entries[index]
	if known {
		t.checks++
		if first.sum != e.sum && len(t.disagreements) < maxDisagreements {
			const says = "at index %d %s applied a different entry, or got a different result, than %s: %.300s and %.300s"
			t.disagreements = append(t.disagreements, fmt.Sprintf(says, index, e.node, first.node, e.line, first.line))
		}
	}
	if !known || e.at < first.at {
		t.entries[index] = e
	}
}

func (t *appliedLog) applied(at time.Duration, e history.Applied) {
	first, known := t.digests[e.Index]
	if !known {
		t.digests[e.Index] = e.Digest
		t.events = append(t.events, timedEvent{at, e})
		return
	}
	t.checks++
	if first != e.Digest {
		t.events = append(t.events, timedEvent{at, e}) // record the mismatch for the replica-state oracle
	}
}

// maxDisagreements is the maximum number of disagreements to report.
const maxDisagreements = 10

// finish parses the entries in order of their index.
func (t *appliedLog) finish() error {
	for _, i := range slices.Sorted(maps.Keys(t.entries)) {
		e := t.entries[i]
		l, err := history.ParseLine(e.line)
		if err != nil {
			return fmt.Errorf("process: entry %d of %s: %w", i, e.node, err)
		}
		t.events = append(t.events, timedEvent{e.at, l.Event})
	}
	return nil
}
