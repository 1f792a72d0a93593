package oracle

import "lockstep/linearizability/history"

// ReplicaState compares the state digests reported by real nodes. The simulator compares replica state
// directly instead.
var ReplicaState = Oracle{history.OracleReplicaState, "Nodes report the same state at the same log index.", checkReplicaState}

// checkReplicaState compares the digests at each index with the first one reported.
func checkReplicaState(log *history.Log) Assessment {
	type digestReport struct {
		seq          uint64
		node, digest string
	}
	var result Assessment
	firstReports := map[uint64]digestReport{}
	for _, l := range log.Lines {
		e, ok := l.Event.(history.Applied)
		if !ok || e.Digest == "" {
			continue
		}
		first, known := firstReports[e.Index]
		if !known {
			firstReports[e.Index] = digestReport{l.Seq, e.Node, e.Digest}
			continue
		}
		result.countCheck()
		if first.digest != e.Digest {
			result.reportViolation([]uint64{first.seq, l.Seq},
				"state mismatch at index %d: %s has digest %s, %s has %s", e.Index, e.Node, e.Digest, first.node, first.digest)
		}
	}
	return result
}
