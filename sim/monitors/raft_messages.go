package monitors

import (
	"encoding/binary"

	"github.com/hashicorp/raft"
)

// Raft message type bytes; see nodes/group/raftwire/codec.go. A reply's type is the request type plus one.
const (
	raftMsgAppend          = 1
	raftMsgVote            = 3
	raftMsgPreVote         = 5
	raftMsgTimeoutNow      = 7
	raftMsgInstallSnapshot = 9
)

// raftMessage is a partially decoded Raft request or reply. The monitors use a separate decoder
// because raftwire's is under test.
type raftMessage struct {
	kind byte
	term uint64
	// lastEntry is the last entry in the append request, snapshot or candidate's log.
	lastEntry entryID
	// prevEntry is the entry preceding an append. lastNonCommandEntry is the append's last entry that
	// is not a command.
	prevEntry, lastNonCommandEntry entryID
	commitIndex                    uint64
	success                        bool
}

// varintReader decodes message fields. Reads past the end return zero.
type varintReader []byte

func (v *varintReader) next() uint64 {
	value, n := binary.Uvarint(*v)
	*v = (*v)[max(n, 0):]
	return value
}

func (v *varintReader) skipBytes() {
	n := v.next()
	*v = (*v)[min(n, uint64(len(*v))):]
}

func parseRaftMessage(payload []byte) raftMessage {
	v := varintReader(payload)
	m := raftMessage{kind: byte(v.next())}
	if m.kind == raftMsgInstallSnapshot {
		v.next() // the version
	}
	m.term = v.next()
	switch m.kind {
	case raftMsgAppend:
		m.prevEntry = entryID{v.next(), v.next()}
		m.commitIndex = v.next()
		m.lastEntry = m.prevEntry
		for remaining := v.next(); remaining > 0 && len(v) > 0; remaining-- {
			m.lastEntry = entryID{m.lastEntry.index + 1, v.next()}
			if raft.LogType(v.next()) != raft.LogCommand {
				m.lastNonCommandEntry = m.lastEntry
			}
			v.skipBytes() // the data
			v.skipBytes() // the extensions
		}
	case raftMsgVote, raftMsgPreVote, raftMsgInstallSnapshot:
		m.lastEntry = entryID{v.next(), v.next()}
	case raftMsgAppend + 1, raftMsgVote + 1, raftMsgPreVote + 1, raftMsgInstallSnapshot + 1:
		m.success = payload[len(payload)-1]&1 != 0
	}
	return m
}
