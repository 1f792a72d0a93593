package monitors

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMembersFallBackToTheLastEntryAfterATruncation(t *testing.T) {
	kept := &raftEntry{entryID: entryID{1, 1}, members: &memberList{index: 1}}
	deleted := &raftEntry{entryID: entryID{2, 1}, previous: kept, members: &memberList{index: 2, previous: kept.members}}
	n := &raftNode{
		cluster:    &raftCluster{entries: map[entryID]*raftEntry{kept.entryID: kept, deleted.entryID: deleted}},
		log:        map[uint64]entryID{1: kept.entryID, 2: deleted.entryID},
		lastStored: deleted.entryID,
	}
	assert.Same(t, deleted.members, n.members())

	delete(n.log, 2)
	assert.Same(t, kept.members, n.members())
}
