package replica

import (
	"encoding/binary"
	"fmt"

	"lockstep/engine"
	"lockstep/internal/testprobe"
)

// entryVersion is the first byte of an entry's data.
const entryVersion = 1

// AppendEntry encodes a batch as Raft entry data. term is the leader term in which the batch was
// timestamped, or 0 if it has no timestamp.
//
// Raft may append the entry in a later term if the node is reelected in the meantime (rule U10). The
// timestamp must then be ignored. Log time pauses during a leader change, but the old term's clock
// kept running, so its timestamp would make newer deadlines fire early.
func AppendEntry(dst []byte, term uint64, b engine.Batch) []byte {
	dst = append(dst, entryVersion)
	dst = binary.AppendUvarint(dst, term)
	return engine.AppendBatch(dst, b)
}

// DecodeEntry decodes the data of the entry at index. Errors wrap engine.ErrNewerVersion
// or engine.ErrCorrupt.
func DecodeEntry(index, term uint64, data []byte) (engine.Entry, error) {
	if len(data) == 0 {
		return engine.Entry{}, fmt.Errorf("%w: empty entry", engine.ErrCorrupt)
	}
	if data[0] != entryVersion {
		return engine.Entry{}, fmt.Errorf("%w: entry has version %d, but this binary supports %d", engine.ErrNewerVersion, data[0], entryVersion)
	}
	stampedIn, n := binary.Uvarint(data[1:])
	if n <= 0 {
		return engine.Entry{}, fmt.Errorf("%w: truncated term in entry header", engine.ErrCorrupt)
	}
	batch, err := engine.DecodeBatch(data[1+n:])
	if err != nil {
		return engine.Entry{}, err
	}
	if stampedIn != term {
		if stampedIn != 0 {
			testprobe.Reached(testprobe.ReplicaIgnoredStaleTermTimestamp)
		}
		batch.Time = 0 // log time never decreases, so a zero timestamp is ignored
	}
	return engine.Entry{Index: index, Term: term, Batch: batch}, nil
}
