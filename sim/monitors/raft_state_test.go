package monitors

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMembersFallBackToTheLastEntryAfterATruncation(t *testing.T) {
	retained := &raftEntry{entryID: entryID{1, 1}, config: &raftConfig{logIndex: 1}}
	deleted := &raftEntry{entryID: entryID{2, 1}, previous: retained, config: &raftConfig{logIndex: 2, previous: retained.config}}
	n := &raftNode{
		cluster:         &raftCluster{allEntries: map[entryID]*raftEntry{retained.entryID: retained, deleted.entryID: deleted}},
		log:             map[uint64]entryID{1: retained.entryID, 2: deleted.entryID},
		lastStoredEntry: deleted.entryID,
	}
	assert.Same(t, deleted.config, n.latestConfig())

	delete(n.log, 2)
	assert.Same(t, retained.config, n.latestConfig())
}
