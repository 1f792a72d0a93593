package raftwire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// This package appends a trailer to every stored entry and value, because the underlying stores do little
// validation. For example, raft-wal does not verify checksums on read and could silently return the wrong entry.
//
//	entry   data, index (8), term (8), type (1), version (1), crc32c (4)
//	value   data, version (1), crc32c (4)
//
// Integers are big endian. The checksum covers everything before it. An entry's checksum also
// covers its extensions, and a value's checksum begins with its key.
const (
	checksumTrailerVersion = 1
	entryTrailerBytes      = 8 + 8 + 1 + 1 + 4
	valueTrailerBytes      = 1 + 4
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

func appendEntryWithTrailer(dst []byte, e *raft.Log) []byte {
	begin := len(dst)
	dst = append(dst, e.Data...)
	dst = binary.BigEndian.AppendUint64(dst, e.Index)
	dst = binary.BigEndian.AppendUint64(dst, e.Term)
	dst = append(dst, byte(e.Type), checksumTrailerVersion)
	return binary.BigEndian.AppendUint32(dst, entryChecksum(dst[begin:], e.Extensions))
}

func entryChecksum(checksummed, extensions []byte) uint32 {
	return crc32.Update(crc32.Checksum(checksummed, crc32cTable), crc32cTable, extensions)
}

// verifyAndStripEntryTrailer checks that e is the entry that was stored at index, and removes the trailer.
func verifyAndStripEntryTrailer(e *raft.Log, index uint64) error {
	n := len(e.Data) - entryTrailerBytes
	if n < 0 {
		return fmt.Errorf("%w: too short (%d bytes)", ErrCorrupt, len(e.Data))
	}
	sum := binary.BigEndian.Uint32(e.Data[len(e.Data)-4:])
	if got := entryChecksum(e.Data[:len(e.Data)-4], e.Extensions); got != sum {
		return fmt.Errorf("%w: checksum mismatch (computed %08x, stored %08x)", ErrCorrupt, got, sum)
	}
	trailer := e.Data[n:]
	storedIndex, storedTerm := binary.BigEndian.Uint64(trailer), binary.BigEndian.Uint64(trailer[8:])
	storedType, version := raft.LogType(trailer[16]), trailer[17]
	switch {
	case version != checksumTrailerVersion:
		return fmt.Errorf("%w: format version %d is unknown", ErrCorrupt, version)
	case storedIndex != index || e.Index != index:
		return fmt.Errorf("%w: entry %d (header: %d) is stored at index %d", ErrCorrupt, storedIndex, e.Index, index)
	case storedTerm != e.Term || storedType != e.Type:
		return fmt.Errorf("%w: term %d and type %d in its header, but %d and %d in its trailer",
			ErrCorrupt, e.Term, e.Type, storedTerm, storedType)
	}
	e.Data = e.Data[:n:n]
	return nil
}

func addValueTrailer(key string, data []byte) []byte {
	checksummed := append(append(make([]byte, 0, len(data)+valueTrailerBytes), data...), checksumTrailerVersion)
	return binary.BigEndian.AppendUint32(checksummed, valueChecksum(key, checksummed))
}

func valueChecksum(key string, checksummed []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(key), crc32cTable), crc32cTable, checksummed)
}

func verifyAndStripValueTrailer(key string, withTrailer []byte) ([]byte, error) {
	n := len(withTrailer) - valueTrailerBytes
	if n < 0 {
		return nil, fmt.Errorf("%w: too short (%d bytes)", ErrCorrupt, len(withTrailer))
	}
	sum := binary.BigEndian.Uint32(withTrailer[n+1:])
	if got := valueChecksum(key, withTrailer[:n+1]); got != sum {
		return nil, fmt.Errorf("%w: checksum mismatch (computed %08x, stored %08x)", ErrCorrupt, got, sum)
	}
	if withTrailer[n] != checksumTrailerVersion {
		return nil, fmt.Errorf("%w: format version %d is unknown", ErrCorrupt, withTrailer[n])
	}
	return withTrailer[:n:n], nil
}
