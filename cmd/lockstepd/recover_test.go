//go:build unix

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/livenodes"
	"lockstep/nodes/group/raftwire"
)

func TestRecoveredNodeAddressIsReachable(t *testing.T) {
	members := []raftwire.Server{{Node: "n1", Address: "10.0.0.1:7411"}, {Node: "n2", Address: "10.0.0.2:7411"}}
	for _, c := range []struct{ listen, advertise, want string }{
		{"0.0.0.0:7411", "", "10.0.0.2:7411"},
		{":7411", "", "10.0.0.2:7411"},
		{"[::]:7411", "", "10.0.0.2:7411"},
		{"0.0.0.0:7411", "10.0.0.9:7411", "10.0.0.9:7411"},
		{"10.0.0.9:7411", "", "10.0.0.9:7411"},
		{"0.0.0.0:7411", "n2.example.org:7411", "n2.example.org:7411"},
	} {
		s := &nodeconfig.Settings{NodeID: "n2", Listen: c.listen, Advertise: c.advertise}
		assert.Equal(t, c.want, recoveredNodeAddress(s, members), "%+v", c)
	}
}

// Two nodes may survive in a five-node cluster. Recovering both would create two active clusters.
func TestUnneededOrUnsafeRecoveryIsRejected(t *testing.T) {
	others := []raftwire.Server{{Node: "n2"}, {Node: "n3"}, {Node: "n4"}, {Node: "n5"}}
	for name, c := range map[string]struct {
		liveNodes map[string]livenodes.RunningNode
		want      string
	}{
		"no other node is running": {nil, ""},
		"another one has less":     {map[string]livenodes.RunningNode{"n2": {LastLogTerm: 3, LastLogIndex: 9, Epoch: 1}}, ""},
		"another one has more": {
			map[string]livenodes.RunningNode{"n2": {LastLogTerm: 3, LastLogIndex: 11, Epoch: 1}}, "run this command there",
		},
		"another one has a later term": {
			map[string]livenodes.RunningNode{"n2": {LastLogTerm: 4, LastLogIndex: 9, Epoch: 1}}, "run this command there",
		},
		"another one rejects": {map[string]livenodes.RunningNode{"n2": {RejectionReason: "no"}}, "did not report its data (no)"},
		"a majority rejects": {
			map[string]livenodes.RunningNode{"n2": {RejectionReason: "no"}, "n3": {RejectionReason: "no"}}, "avoid data loss",
		},
		"another one has recovered": {
			map[string]livenodes.RunningNode{"n2": {LastLogTerm: 3, LastLogIndex: 9, Epoch: 1700000000}},
			"n2 has already been recovered and is in epoch 1700000000",
		},
		"another one has a leader": {
			map[string]livenodes.RunningNode{"n2": {LastLogTerm: 3, LastLogIndex: 9, Epoch: 1, HasLeader: true}}, "set-address n1",
		},
		"the old address is reused": {map[string]livenodes.RunningNode{"n1": {RejectionReason: "unknown CA"}}, "unidentified Lockstep node"},
		"the original is running":   {map[string]livenodes.RunningNode{"n1": {}}, "is a copy"},
		"a majority has moved": {
			map[string]livenodes.RunningNode{
				"n2": {}, "n3": {HasChangedAddress: true}, "n4": {HasChangedAddress: true}, "n5": {HasChangedAddress: true},
			}, "",
		},
		"a minority has moved": {map[string]livenodes.RunningNode{"n2": {}, "n3": {}, "n4": {HasChangedAddress: true}}, "avoid data loss"},
		"a majority runs": {
			map[string]livenodes.RunningNode{"n2": {LastLogTerm: 3, LastLogIndex: 9, Epoch: 1}, "n3": {LastLogTerm: 3, LastLogIndex: 9, Epoch: 1}},
			"avoid data loss",
		},
		"a majority runs in a new one": {
			map[string]livenodes.RunningNode{"n2": {LastLogTerm: 3, LastLogIndex: 9, Epoch: 2}, "n3": {LastLogTerm: 3, LastLogIndex: 9, Epoch: 2}},
			"lockstep members add n1 ADDRESS",
		},
	} {
		err := checkRecoveryNeeded("n1", livenodes.RunningNode{LastLogTerm: 3, LastLogIndex: 10, Epoch: 1}, others, c.liveNodes)
		if c.want == "" {
			assert.NoError(t, err, name)
			continue
		}
		assert.ErrorContains(t, err, c.want, name)
	}
}
