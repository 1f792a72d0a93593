package replica

import (
	"encoding/binary"
	"fmt"

	"lockstep/engine"
	"lockstep/internal/testprobe"
)

// entryVersion is the first byte of an entry's data.
const entryVersion = 1

// AppendEntry encodes a batch as an entry's data. term is the term of the leadership whose log
// clock stamped the batch. It is 0 if the node is not leader, and the batch then has no stamp.
//
// Raft gives an entry the term that is current when Raft dispatches it, which may be a later term
// of the same node (rule U10). In that case the stamp must not count, like any other decision of
// the earlier leadership. Log time stands still at each change of leader, while the earlier
// leadership's clock continued. With that stamp, deadlines set in the meantime would fire early.
func AppendEntry(dst []byte, term uint64, b engine.Batch) []byte {
	dst = append(dst, entryVersion)
	dst = binary.AppendUvarint(dst, term)
	return engine.AppendBatch(dst, b)
}

// DecodeEntry decodes the data of the entry at index. Errors wrap engine.ErrVersion, engine.ErrObsolete or
// engine.ErrCorrupt.
func DecodeEntry(index, term uint64, data []byte) (engine.Entry, error) {
	if len(data) == 0 {
		return engine.Entry{}, fmt.Errorf("%w: entry without data", engine.ErrCorrupt)
	}
	if data[0] != entryVersion {
		return engine.Entry{}, fmt.Errorf("%w: entry of version %d, this program knows %d", engine.ErrVersion, data[0], entryVersion)
	}
	stampedIn, n := binary.Uvarint(data[1:])
	if n <= 0 {
		return engine.Entry{}, fmt.Errorf("%w: the stamp's term is truncated", engine.ErrCorrupt)
	}
	batch, err := engine.DecodeBatch(data[1+n:])
	if err != nil {
		return engine.Entry{}, err
	}
	if stampedIn != term {
		if stampedIn != 0 {
			testprobe.Reached(testprobe.ReplicaIgnoredALateStamp)
		}
		batch.Time = 0 // log time is the maximum of all stamps, so 0 has no effect
	}
	return engine.Entry{Index: index, Term: term, Batch: batch}, nil
}
