package raftwire

import (
	"encoding/binary"
	"time"
)

// If Config.RecordWallTime is set, an entry's Extensions field records when the leader proposed it. The
// format is a version (1 byte), the Unix time in nanoseconds (8 bytes, big endian) and an optional
// note from the proposer. Nodes ignore unknown versions, so the format can be extended.
const (
	entryExtensionsVersion     = 1
	entryExtensionsHeaderBytes = 1 + 8
)

func (r *Raft) encodeEntryExtensions(note []byte) []byte {
	if !r.cfg.RecordWallTime {
		return nil
	}
	data := append(make([]byte, 0, entryExtensionsHeaderBytes+len(note)), entryExtensionsVersion)
	data = binary.BigEndian.AppendUint64(data, uint64(r.deps.Clocks.Wall().UnixNano()))
	return append(data, note...)
}

// decodeEntryExtensions decodes the timestamp and note from an entry's extensions. It returns the zero time if
// there is no timestamp.
func decodeEntryExtensions(extensions []byte) (at time.Time, note []byte) {
	if len(extensions) < entryExtensionsHeaderBytes || extensions[0] != entryExtensionsVersion {
		return time.Time{}, nil
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(extensions[1:]))), extensions[entryExtensionsHeaderBytes:]
}
