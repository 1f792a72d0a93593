package raftwire

import (
	"encoding/binary"
	"time"
)

// Raft replicates and stores an entry's extensions together with its data. Here they hold the time of
// day at which the leader proposed the entry: a version (1 byte), then the Unix time in nanoseconds
// (8 bytes, big endian), then the proposer's note, if any. They are empty without
// Config.WallTime. A node ignores versions that it does not know, so a later version may add to them.
const (
	extensionsVersion = 1
	extensionsBytes   = 1 + 8
)

func (r *Raft) extensions(note []byte) []byte {
	if !r.cfg.WallTime {
		return nil
	}
	data := append(make([]byte, 0, extensionsBytes+len(note)), extensionsVersion)
	data = binary.BigEndian.AppendUint64(data, uint64(r.deps.Clocks.Wall().UnixNano()))
	return append(data, note...)
}

// proposedAt returns the time and the note in an entry's extensions, or the zero time.
func proposedAt(extensions []byte) (at time.Time, note []byte) {
	if len(extensions) < extensionsBytes || extensions[0] != extensionsVersion {
		return time.Time{}, nil
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(extensions[1:]))), extensions[extensionsBytes:]
}
