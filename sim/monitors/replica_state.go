package monitors

import (
	"bytes"

	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes/splitbrain"
)

const entriesPerFullStateCheck = 128

// replicaStateTracker records the digest of the state at each index, from the first node that reached it.
type replicaStateTracker struct {
	// splitBrainReported suppresses repeated split-brain reports, which would crowd out other findings.
	splitBrainReported bool
	digestsByIndex     map[epochIndex]stateDigest
	appliedCount       uint64
}

// epochIndex identifies a log entry across epochs.
type epochIndex struct{ epoch, index uint64 }

type stateDigest struct {
	digest  uint64
	node    string
	logTime engine.LogTime
}

// CheckAppliedState checks that a node's state matches the other replicas at the same index (the
// replica-state oracle).
func (chk *Checker) CheckAppliedState(node string, e *engine.Engine) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	chk.checkReplicasMatch(node, e)
	chk.replicaStates.appliedCount++
	if chk.replicaStates.appliedCount%entriesPerFullStateCheck == 0 {
		chk.checkEngineInvariants(node, e)
		chk.checkSnapshotRoundTrip(node, e)
	}
}

// CheckRestoredState is like CheckAppliedState, but is called after a node restores a snapshot.
func (chk *Checker) CheckRestoredState(node string, e *engine.Engine) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	if e.Index() == 0 {
		return
	}
	chk.advanceAppliedIndex(node, e.Index())
	chk.checkReplicasMatch(node, e)
	chk.checkEngineInvariants(node, e)
}

var ruleNoUnexpectedSplitBrain = newRule("NoUnexpectedSplitBrain")

// CheckSplitBrainReport records a split-brain report and whether a fault explains it. Diverged
// state is attributed to the replica-state oracle. Rolled-back disks and forked histories are
// attributed to protocol-rules.
func (chk *Checker) CheckSplitBrainReport(node string, f splitbrain.Finding, explained bool) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	if chk.replicaStates.splitBrainReported {
		return
	}
	chk.replicaStates.splitBrainReported = !explained
	if f.Kind == splitbrain.KindDivergedReplica {
		chk.reportViolation(history.OracleReplicaState, string(ruleNoUnexpectedSplitBrain), "%s reports: %s", node, f.Detail)
		return
	}
	chk.require(ruleNoUnexpectedSplitBrain, explained, "%s reports: %s", node, f.Detail)
}

func (chk *Checker) checkReplicasMatch(node string, e *engine.Engine) {
	const rule = "ReplicasHaveEqualStates"
	index, sum, logTime := e.Index(), e.Digest(), e.Time()
	first, known := chk.replicaStates.digestsByIndex[epochIndex{e.Epoch(), index}]
	if !known {
		chk.replicaStates.digestsByIndex[epochIndex{e.Epoch(), index}] = stateDigest{sum, node, logTime}
		return
	}
	chk.countCheck(history.OracleReplicaState)
	if first.digest != sum {
		chk.reportViolation(history.OracleReplicaState, rule,
			"state mismatch at index %d: %s has digest %016x (log time %d), but %s has %016x (log time %d)",
			index, node, sum, logTime, first.node, first.digest, first.logTime)
	}
}

func (chk *Checker) checkEngineInvariants(node string, e *engine.Engine) {
	const rule = "EngineInvariantsHold"
	chk.countCheck(history.OracleReplicaState)
	if err := e.CheckInvariants(); err != nil {
		chk.reportViolation(history.OracleReplicaState, rule, "the state of %s at index %d: %v", node, e.Index(), err)
	}
}

// checkSnapshotRoundTrip checks that a snapshot restores exactly the state from which it was taken.
func (chk *Checker) checkSnapshotRoundTrip(node string, e *engine.Engine) {
	const rule = "SnapshotRestoresSameState"
	var image bytes.Buffer
	chk.countCheck(history.OracleReplicaState)
	if err := e.View().WriteSnapshot(&image); err != nil {
		chk.reportViolation(history.OracleReplicaState, rule, "failed to write snapshot of %s at index %d: %v", node, e.Index(), err)
		return
	}
	restored, err := engine.Restore(&image, engine.Config{Epoch: e.Epoch(), Limits: e.Limits()})
	switch {
	case err != nil:
		chk.reportViolation(history.OracleReplicaState, rule, "failed to restore snapshot of %s at index %d: %v", node, e.Index(), err)
	case restored.Digest() != e.Digest():
		chk.reportViolation(history.OracleReplicaState, rule, "the snapshot of %s at index %d is restored with digest %016x instead of %016x",
			node, e.Index(), restored.Digest(), e.Digest())
	}
}
