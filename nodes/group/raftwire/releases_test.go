package raftwire

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"

	"lockstep/internal/testenv"
)

// Rolling upgrades require every message to be encoded exactly as in earlier releases. Decoding is
// covered by the round-trip tests.
func TestRaftFramesOfEveryRelease(t *testing.T) {
	testenv.ForEachReleaseFixture(t, "frames", sampleFrames, func(t *testing.T, released map[string][]byte) {
		current := sampleFrames(t)
		for name, frame := range released {
			assert.Equal(t, frame, current[name], name)
		}
	})
}

// sampleFrames uses a distinct value for every field, so that swapped fields are detected.
func sampleFrames(*testing.T) map[string][]byte {
	reply := func(response any) []byte { return encodeReply(nil, raft.RPCResponse{Response: response}) }
	install := newInstallRequest(7, 300, 6, 1234)
	return map[string][]byte{
		"append": encodeAppend(nil, &raft.AppendEntriesRequest{
			Term: 7, PrevLogEntry: 300, PrevLogTerm: 5, LeaderCommitIndex: 299,
			Entries: []*raft.Log{
				{Index: 301, Term: 6, Type: raft.LogCommand, Data: []byte("data"), Extensions: []byte("extensions")},
				{Index: 302, Term: 7, Type: raft.LogNoop},
				{Index: 303, Term: 7, Type: raft.LogBarrier},
				{Index: 304, Term: 7, Type: raft.LogConfiguration, Data: install.Configuration},
			},
		}),
		"vote":              encodeVote(nil, &raft.RequestVoteRequest{Term: 7, LastLogIndex: 300, LastLogTerm: 6, LeadershipTransfer: true}),
		"pre-vote":          encodePreVote(nil, &raft.RequestPreVoteRequest{Term: 7, LastLogIndex: 300, LastLogTerm: 6}),
		"timeout now":       encodeTimeoutNow(nil, &raft.TimeoutNowRequest{}),
		"install":           encodeInstallSnapshot(nil, install),
		"append reply":      reply(&raft.AppendEntriesResponse{Term: 7, LastLog: 300, Success: true}),
		"append rejection":  reply(&raft.AppendEntriesResponse{Term: 7, LastLog: 300, NoRetryBackoff: true}),
		"vote reply":        reply(&raft.RequestVoteResponse{Term: 7, Granted: true}),
		"pre-vote reply":    reply(&raft.RequestPreVoteResponse{Term: 7, Granted: true}),
		"timeout now reply": reply(&raft.TimeoutNowResponse{}),
		"install reply":     reply(&raft.InstallSnapshotResponse{Term: 7, Success: true}),
		"failure":           encodeReply(nil, raft.RPCResponse{Error: errors.New("failure")}),
	}
}
