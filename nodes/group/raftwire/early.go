package raftwire

import (
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// backgroundWrite is a leader's log write that continues in the background after StoreLogs returns, so that
// Raft can replicate the entries in parallel. See rules E1 to E6 in DESIGN.md and the specification in
// tla/EarlyWrite.tla.
type backgroundWrite struct {
	entries               []*raft.Log
	firstIndex, lastIndex uint64
	// doneCh is closed when the write finishes, after which isDurable reports whether it succeeded.
	doneCh    chan struct{}
	isDurable bool
}

// canWriteInBackground reports whether StoreLogs may return before the entries are durable. It runs on
// Raft's main loop, so the role and membership cannot change concurrently.
func (s *logStore) canWriteInBackground(entries []*raft.Log) bool {
	running := s.configTracker.raft.Load()
	if running == nil || len(entries) == 0 {
		return false
	}
	isLeader := running.State() == raft.Leader // followers must write synchronously (rule E4)
	return isLeader && hasOnlyCommands(entries) && hasMultipleVoters(running)
}

// hasOnlyCommands reports whether all entries are commands. Membership changes must be written
// synchronously because they alter the quorum size (rule E3).
func hasOnlyCommands(entries []*raft.Log) bool {
	return !slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand })
}

// hasMultipleVoters reports whether committing requires a response from another node (rule E2).
func hasMultipleVoters(running *raft.Raft) bool {
	voters := 0
	for _, s := range running.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	return voters > 1
}

// startBackgroundWrite starts a background write. No other write may be in progress.
func (s *logStore) startBackgroundWrite(entries []*raft.Log) {
	w := &backgroundWrite{
		entries: entries, firstIndex: entries[0].Index, lastIndex: entries[len(entries)-1].Index, doneCh: make(chan struct{}),
	}
	s.pendingWrite.Store(w)
	s.writerPool.Go(func() {
		defer close(w.doneCh)
		s.writeSync(entries)
		w.isDurable = true
		s.pendingWrite.Store(nil)
	})
}

// sync blocks until all entries passed to StoreLogs are durable.
func (s *logStore) sync() {
	if w := s.pendingWrite.Load(); w != nil {
		s.awaitWrite(w)
	}
}

// syncBeforeCommit blocks until the entries up to index are durable. The transport calls it before passing a
// follower's acknowledgment to Raft, because Raft already counts the leader's copy toward the quorum (rule E1).
func (s *logStore) syncBeforeCommit(index uint64) {
	if w := s.pendingWrite.Load(); w != nil && index >= w.firstIndex {
		testprobe.Reached(testprobe.RaftFollowerAckedBeforeLeaderSync)
		s.awaitWrite(w)
	}
}

// syncBeforeNewTerm flushes a former leader's pending write before it moves to a later term. As a
// follower, Raft acknowledges entries already in its log without writing them again (rule E5).
func (s *logStore) syncBeforeNewTerm() {
	if w := s.pendingWrite.Load(); w != nil {
		testprobe.Reached(testprobe.RaftDeposedBeforeSync)
		s.awaitWrite(w)
	}
}

// awaitWrite waits for the write and halts if it failed. In the simulator, Halt only stops the calling
// goroutine, so each waiter has to halt too.
func (s *logStore) awaitWrite(w *backgroundWrite) {
	<-w.doneCh
	if !w.isDurable {
		s.storeGuard.haltWithStoreError("log store: failed to write entries %d to %d", w.firstIndex, w.lastIndex)
	}
}

// drainWrites waits for any background write to finish. Raft must already be stopped.
func (s *logStore) drainWrites() {
	s.writerPool.Close()
	if w := s.pendingWrite.Load(); w != nil {
		<-w.doneCh
	}
}
