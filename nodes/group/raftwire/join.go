package raftwire

import (
	"fmt"
	"log/slog"

	"lockstep/internal/testprobe"
)

// ReplaceDiskAdvice tells the operator what to do about a disk that has lost acknowledged data.
// Without a quorum, the replacement would fail, and the disk may be the best remaining copy.
func ReplaceDiskAdvice(node string) string {
	return "if the other nodes have a quorum (`lockstep status`), remove the node's data directory, start it again, and run " +
		"`lockstep members replace " + node + "`; otherwise keep the directory, and start them or see `lockstepd recover --help`"
}

// joinLog ensures, before Raft starts, that the log continues the newest durable snapshot (rule
// U4). If the log ends before the snapshot's last entry, or has a different entry at that position,
// the node stopped while it was emptying the log. Everything that the node ever acknowledged is in
// the snapshot, so joinLog deletes the log. It never deletes the term, the vote or a snapshot.
//
// If the log begins after the snapshot's end, entries are missing that this node may have
// acknowledged. joinLog then returns ErrGap, because the node must not rejoin the cluster.
func joinLog(log *logStore, newest position, logger *slog.Logger) error {
	first, _ := log.FirstIndex()
	last, _ := log.LastIndex()
	switch {
	case last == 0:
		return nil
	case first > newest.index+1:
		return fmt.Errorf("%w: the log begins at %d, the newest snapshot ends at %d: %s",
			ErrGap, first, newest.index, ReplaceDiskAdvice("NODE"))
	case newest.index == 0 || first == newest.index+1:
		return nil
	}
	if last >= newest.index {
		if term, ok := log.term(newest.index); ok && term == newest.term {
			return nil
		}
	}
	testprobe.Reached(testprobe.RaftLogDeletedAtTheStart)
	logger.Warn("the log does not continue the newest snapshot and is deleted",
		"log_first", first, "log_last", last, "snapshot_index", newest.index, "snapshot_term", newest.term)
	return log.DeleteRange(first, last)
}
