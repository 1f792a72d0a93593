package raftwire

import (
	"fmt"
	"log/slog"

	"lockstep/internal/testprobe"
)

// ReplaceDiskAdvice returns operator instructions for a disk that has lost acknowledged data. They start with a
// quorum check, because replacement fails without a quorum and the disk may then be the best remaining copy.
func ReplaceDiskAdvice(node string) string {
	return replaceWithQuorumAdvice(node) + ", or see `lockstepd recover --help`"
}

// DamagedDiskAdvice is like ReplaceDiskAdvice for damaged data, which `lockstepd recover` rejects.
func DamagedDiskAdvice(node string) string {
	return replaceWithQuorumAdvice(node) + "; if no other node has the data, move the directory's contents aside and run " +
		"`lockstepd backup restore`; without a backup, see docs/troubleshoot/disaster-recovery.md"
}

func replaceWithQuorumAdvice(node string) string {
	return "if the other nodes have a quorum (`lockstep status`), remove the node's data directory, restart it, and run " +
		"`lockstep members replace " + node + "`; otherwise keep the directory and bring the other nodes back"
}

// reconcileLogWithSnapshot checks at startup that the log is contiguous with the newest snapshot
// (rule U4). A log that ends before the snapshot or conflicts with it is left over from a crash
// during truncation. The snapshot then covers everything the node has acknowledged, so the log is
// deleted. The term, vote and snapshots are never touched.
//
// If the log begins after the snapshot's end, entries are missing that this node may have
// acknowledged. reconcileLogWithSnapshot then returns ErrLogGap, because the node must not rejoin the cluster.
func reconcileLogWithSnapshot(log *logStore, newest logPosition, logger *slog.Logger) error {
	first, _ := log.FirstIndex()
	last, _ := log.LastIndex()
	switch {
	case last == 0:
		return nil
	case first > newest.index+1:
		return fmt.Errorf("%w: the log starts at index %d but the latest snapshot ends at %d; %s",
			ErrLogGap, first, newest.index, DamagedDiskAdvice("NODE"))
	case newest.index == 0 || first == newest.index+1:
		return nil
	}
	if last >= newest.index {
		if term, ok := log.termAt(newest.index); ok && term == newest.term {
			return nil
		}
	}
	testprobe.Reached(testprobe.RaftDiscardedLogAtStartup)
	logger.Warn("discarding Raft log superseded by the latest snapshot",
		"log_first", first, "log_last", last, "snapshot_index", newest.index, "snapshot_term", newest.term)
	return log.DeleteRange(first, last)
}
