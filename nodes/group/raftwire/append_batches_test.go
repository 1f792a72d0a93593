package raftwire

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire/memstore"
)

func TestU19_OnlyConsecutiveAppendsAreMerged(t *testing.T) {
	queued := func(term uint64, previous logPosition, commit uint64, terms ...uint64) queuedRequest {
		return queuedRequest{frameCount: 1, byteCount: 10, request: &raft.AppendEntriesRequest{
			Term: term, PrevLogEntry: previous.index, PrevLogTerm: previous.term,
			LeaderCommitIndex: commit, Entries: makeEntries(previous.index+1, terms...),
		}}
	}
	first := func() queuedRequest { return queued(5, logPosition{10, 4}, 9, 4, 5) }
	for name, next := range map[string]queuedRequest{
		"gap":                 queued(5, logPosition{13, 5}, 9, 5),
		"overlap":             queued(5, logPosition{11, 4}, 9, 5),
		"other previous term": queued(5, logPosition{12, 4}, 9, 5),
		"other leader":        queued(6, logPosition{12, 5}, 9, 6),
		"heartbeat":           queued(5, logPosition{}, 0),
		"vote":                {request: &raft.RequestVoteRequest{Term: 5}},
	} {
		q := first()
		assert.False(t, q.mergeAppend(next), name)
		assert.Equal(t, first(), q, name)
	}

	q := first()
	require.True(t, q.mergeAppend(queued(5, logPosition{12, 5}, 11)))
	require.True(t, q.mergeAppend(queued(5, logPosition{12, 5}, 12, 5)))
	assert.Equal(t, queued(5, logPosition{10, 4}, 12, 4, 5, 5).request, q.request)
	assert.Equal(t, 3, q.frameCount)

	q.byteCount = maxMergedAppendBytes
	assert.False(t, q.mergeAppend(queued(5, logPosition{13, 5}, 12, 5)), "the request is full")
}

func TestLastTermNeedsNoDiskRead(t *testing.T) {
	disk := &countingStore{Store: memstore.New()}
	log := newLogWithEntries(t, newHaltRecorder(), disk, 1, 3)
	require.NoError(t, log.StoreLog(&raft.Log{Index: 2, Term: 4, Data: make([]byte, maxCachedEntryBytes+1)}))
	term, _ := log.termAt(2)
	assert.Equal(t, uint64(4), term)
	assert.Zero(t, disk.entryReads)

	require.NoError(t, log.DeleteRange(2, 2))
	_, isFound := log.termAt(2)
	assert.False(t, isFound)
}
