package monitors

import (
	"bytes"

	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes/splitbrain"
)

// inspectEvery is the number of entries between full state checks.
const inspectEvery = 128

// hash records the digest of the state at each index, from the first node that reached it.
type hash struct {
	// alarmed suppresses repeated split-brain reports, which would crowd out other findings.
	alarmed bool
	digests map[moment]seenDigest
	applied uint64
}

// moment identifies a log entry across epochs.
type moment struct{ epoch, index uint64 }

type seenDigest struct {
	sum  uint64
	node string
	time engine.LogTime
}

// Applied checks that a node's state matches the other replicas at the same index (the replica-state oracle).
func (i *Checker) Applied(node string, e *engine.Engine) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.replicasHaveEqualStates(node, e)
	i.hash.applied++
	if i.hash.applied%inspectEvery == 0 {
		i.stateIsSound(node, e)
		i.snapshotIsTheState(node, e)
	}
}

// Restored is like Applied, but is called after a node restores a snapshot.
func (i *Checker) Restored(node string, e *engine.Engine) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if e.Index() == 0 {
		return
	}
	i.advancesTo(node, e.Index())
	i.replicasHaveEqualStates(node, e)
	i.stateIsSound(node, e)
}

var noSplitBrainWithoutCause = newRule("NoSplitBrainWithoutCause")

// SplitBrain records a split-brain report and whether a fault explains it. Diverged state is attributed to the
// replica-state oracle. Rolled-back disks and forked histories are attributed to protocol-rules.
func (i *Checker) SplitBrain(node string, f splitbrain.Finding, explained bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.hash.alarmed {
		return
	}
	i.hash.alarmed = !explained
	if f.Kind == splitbrain.KindDivergedReplica {
		i.found(history.OracleReplicaState, string(noSplitBrainWithoutCause), "%s reports: %s", node, f.Detail)
		return
	}
	i.require(noSplitBrainWithoutCause, explained, "%s reports: %s", node, f.Detail)
}

func (i *Checker) replicasHaveEqualStates(node string, e *engine.Engine) {
	const rule = "ReplicasHaveEqualStates"
	index, sum, at := e.Index(), e.Digest(), e.Time()
	first, known := i.hash.digests[moment{e.Epoch(), index}]
	if !known {
		i.hash.digests[moment{e.Epoch(), index}] = seenDigest{sum, node, at}
		return
	}
	i.checked(history.OracleReplicaState)
	if first.sum != sum {
		i.found(history.OracleReplicaState, rule,
			"state mismatch at index %d: %s has digest %016x (log time %d), but %s has %016x (log time %d)",
			index, node, sum, at, first.node, first.sum, first.time)
	}
}

func (i *Checker) stateIsSound(node string, e *engine.Engine) {
	const rule = "StateIsSound"
	i.checked(history.OracleReplicaState)
	if err := e.CheckInvariants(); err != nil {
		i.found(history.OracleReplicaState, rule, "the state of %s at index %d: %v", node, e.Index(), err)
	}
}

// snapshotIsTheState checks that a snapshot restores exactly the state from which it was taken.
func (i *Checker) snapshotIsTheState(node string, e *engine.Engine) {
	const rule = "SnapshotIsTheState"
	var image bytes.Buffer
	i.checked(history.OracleReplicaState)
	if err := e.View().WriteSnapshot(&image); err != nil {
		i.found(history.OracleReplicaState, rule, "failed to write snapshot of %s at index %d: %v", node, e.Index(), err)
		return
	}
	back, err := engine.Restore(&image, engine.Config{Epoch: e.Epoch(), Limits: e.Limits()})
	switch {
	case err != nil:
		i.found(history.OracleReplicaState, rule, "failed to restore snapshot of %s at index %d: %v", node, e.Index(), err)
	case back.Digest() != e.Digest():
		i.found(history.OracleReplicaState, rule, "the snapshot of %s at index %d is restored with digest %016x instead of %016x",
			node, e.Index(), back.Digest(), e.Digest())
	}
}
