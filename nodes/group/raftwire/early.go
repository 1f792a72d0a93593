package raftwire

import (
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// earlyWrite is a write of the leader's own entries that continues after StoreLogs has returned. Raft sends the entries to
// the followers meanwhile. DESIGN.md has the rules E1 to E6, and tla/EarlyWrite.tla specifies them.
type earlyWrite struct {
	entries     []*raft.Log
	first, last uint64
	// ended is closed when the write has ended. Then durable says whether it has succeeded.
	ended   chan struct{}
	durable bool
}

// mayReturnEarly reports whether StoreLogs may return before the entries are durable. Raft calls StoreLogs on its main
// loop, which alone changes the role and the members.
func (s *logStore) mayReturnEarly(entries []*raft.Log) bool {
	running := s.changes.running.Load()
	if running == nil || len(entries) == 0 {
		return false
	}
	leads := running.State() == raft.Leader // rule E4
	return leads && onlyCommands(entries) && severalVoters(running)
}

// onlyCommands excludes a change of the members, which decides by itself how many nodes are a majority (rule E3).
func onlyCommands(entries []*raft.Log) bool {
	return !slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand })
}

// severalVoters reports whether a commit needs the response of another node (rule E2).
func severalVoters(running *raft.Raft) bool {
	voters := 0
	for _, s := range running.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	return voters > 1
}

// writeEarly begins to write entries. No other write may be under way.
func (s *logStore) writeEarly(entries []*raft.Log) {
	w := &earlyWrite{entries: entries, first: entries[0].Index, last: entries[len(entries)-1].Index, ended: make(chan struct{})}
	s.early.Store(w)
	s.writer.Go(func() {
		defer close(w.ended)
		s.write(entries)
		w.durable = true
		s.early.Store(nil)
	})
}

// sync returns when all entries that StoreLogs has taken so far are durable.
func (s *logStore) sync() {
	if w := s.early.Load(); w != nil {
		s.await(w)
	}
}

// syncBeforeCommit returns when the entries up to index are durable. The transport calls it before Raft learns that a
// follower has them, because Raft already counts the leader's copy (rule E1).
func (s *logStore) syncBeforeCommit(index uint64) {
	if w := s.early.Load(); w != nil && index >= w.first {
		testprobe.Reached(testprobe.RaftFollowerSyncedFirst)
		s.await(w)
	}
}

// syncBeforeFollowing returns when a node that has led may deal with a later term. Raft confirms entries that it finds in
// the log without storing them again (rule E5).
func (s *logStore) syncBeforeFollowing() {
	if w := s.early.Load(); w != nil {
		testprobe.Reached(testprobe.RaftDeposedBeforeSync)
		s.await(w)
	}
}

// await returns if the write succeeds. Where Halt ends only the goroutine that calls it, as in the simulator, a failed
// write must also end the goroutines that wait for it.
func (s *logStore) await(w *earlyWrite) {
	<-w.ended
	if !w.durable {
		s.guard.failed("log store: writing entries %d to %d has failed", w.first, w.last)
	}
}

// drain returns when no write uses the store any more. Raft must have stopped.
func (s *logStore) drain() {
	s.writer.Close()
	if w := s.early.Load(); w != nil {
		<-w.ended
	}
}
