package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestReplicaStateComparesDigests(t *testing.T) {
	r := buildTypicalHistory(t)
	r.record(history.Applied{Node: "n1", Index: 3})
	r.record(history.Applied{Node: "n1", Index: 3, Digest: "aa"})
	require.True(t, oracle.ReplicaState.Check(&r.log).Vacuous(), "no replica to compare with")
	r.record(history.Applied{Node: "n2", Index: 3, Digest: "aa"})
	r.record(history.Applied{Node: "n2", Index: 4, Digest: "bb"})
	r.requirePasses(oracle.ReplicaState)
	r.record(history.Applied{Node: "n3", Index: 4, Digest: "bc"})
	r.requireViolation(oracle.ReplicaState, "at index 4: n3 has digest bc, n2 has bb")
}
