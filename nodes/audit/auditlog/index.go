//go:build unix

package auditlog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"lockstep/nodes/audit"
)

// A compressed file is a sequence of blocks. Each block is a gzip member, so the file is readable with zcat. The
// gzip headers index the contents, which lets a search skip most blocks without a separate index file.
const (
	maxBlockBytes = 512 << 10
	// blockExtraFieldID is the ID of the gzip extra field that holds the block's length and JSON metadata.
	blockExtraFieldID = "LB"
	// bloomBitsPerKey and bloomProbeCount give the Bloom filter a 1% false positive rate.
	// maxBloomFilterBytes caps its size, because a gzip header is limited to 64 KiB.
	bloomBitsPerKey     = 10
	bloomProbeCount     = 7
	maxBloomFilterBytes = 24 << 10
	// maxClockSkew is the clock skew between this node and the leader that searches tolerate.
	maxClockSkew = time.Hour
)

type recordBounds struct {
	// FirstPosition is the position of the first record. EndTime is the latest timestamp of any record.
	FirstPosition audit.Position `json:"first_position"`
	EndTime       time.Time      `json:"end_time,omitzero"`
	// Actions lists the account categories that appear in records or gaps. HasGaps is set if there
	// are any gap records.
	Actions []audit.Action `json:"actions"`
	HasGaps bool           `json:"has_gaps,omitempty"`
}

// scanRecordBounds returns the bounds of text. It also passes every line to the callback.
func scanRecordBounds(text []byte, onLine func(line []byte, s *audit.LineScanner)) recordBounds {
	e := recordBounds{FirstPosition: audit.FirstRecord(text).Position}
	var s audit.LineScanner
	for line := range bytes.Lines(text) {
		category := s.QuotaAccount.Action
		s.Scan(line)
		if e.Actions == nil || s.QuotaAccount.Action != category || s.IsGap || s.Time.After(e.EndTime) {
			e.extend(recordBounds{EndTime: s.Time, Actions: []audit.Action{s.QuotaAccount.Action}, HasGaps: s.IsGap})
		}
		onLine(line, &s)
	}
	return e
}

// extend makes b include next, which must follow it in the log.
func (b *recordBounds) extend(next recordBounds) {
	if next.EndTime.After(b.EndTime) {
		b.EndTime = next.EndTime
	}
	b.HasGaps = b.HasGaps || next.HasGaps
	for _, category := range next.Actions {
		if i, has := slices.BinarySearch(b.Actions, category); !has {
			b.Actions = slices.Insert(b.Actions, i, category)
		}
	}
}

func (b *recordBounds) mayMatch(q *audit.Query) bool {
	return (q.BeforePosition == audit.Position{} || b.FirstPosition.Compare(q.BeforePosition) < 0) &&
		(b.EndTime.IsZero() || !b.EndTime.Before(q.Since)) &&
		slices.ContainsFunc(b.Actions, func(category audit.Action) bool { return q.IsAffectedByGap(category, "") })
}

// logBlock is an independently readable section of a file.
type logBlock struct {
	recordBounds
	// KeyBloomFilter is a Bloom filter of the actions, paths and principals that appear in the block.
	KeyBloomFilter bloomFilter `json:"keys"`

	// contents is set while the block is being compressed. Otherwise file, offset and size locate it on
	// disk.
	contents      []byte
	file          *os.File
	offset, size  int64
	needsIndexing bool
}

func (b *logBlock) mayMatch(q *audit.Query) bool {
	if !b.recordBounds.mayMatch(q) {
		return false
	}
	if b.HasGaps || len(b.KeyBloomFilter) == 0 {
		return true
	}
	return !slices.ContainsFunc(q.IndexKeys(), func(key []byte) bool { return !b.KeyBloomFilter.mayContain(hashFNV1a(key)) }) &&
		(len(q.Actions) == 0 || slices.ContainsFunc(q.Actions, func(a audit.Action) bool {
			return b.KeyBloomFilter.mayContain(hashFNV1a(string(a)))
		}))
}

// readInto appends up to limit bytes of the block to a buffer. It stops early if the block is corrupt.
func (b *logBlock) readInto(to *bytes.Buffer, limit int64) {
	// keep whatever is readable
	_, _ = io.CopyN(to, newDecompressingReader(b.file.Name(), io.NewSectionReader(b.file, b.offset, b.size)), limit)
}

// maxSearchedFileBytes limits how much of a file is searched. It is several times the normal file size.
const maxSearchedFileBytes = 64 << 20

// listBlocks lists the blocks in a file. If a block header is corrupt, the rest of the file is treated
// as a single block.
func (f *fileStore) listBlocks(file *os.File) (all []logBlock) {
	if !strings.HasSuffix(file.Name(), compressedSuffix) {
		return f.uncompressedBlockIndex.listBlocks(file)
	}
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	for offset := int64(0); offset < info.Size(); offset += all[len(all)-1].size {
		b := logBlock{file: file, offset: offset}
		metadata := readGzipExtraFields(file, offset)[blockExtraFieldID]
		if len(metadata) > 4 && json.Unmarshal(metadata[4:], &b) == nil {
			b.size = int64(binary.LittleEndian.Uint32(metadata))
		}
		if b.size <= 0 {
			b.size = info.Size() - offset
			var begin bytes.Buffer
			b.readInto(&begin, 2*audit.MaxLineBytes)
			b.recordBounds = unindexedBlockBounds(begin.Bytes(), info.ModTime())
		}
		all = append(all, b)
	}
	return all
}

func readGzipExtraFields(file io.ReaderAt, offset int64) map[string][]byte {
	var head [12]byte // the 10-byte gzip header, followed by the length of the extra fields
	if _, err := file.ReadAt(head[:], offset); err != nil || head[0] != 0x1f || head[1] != 0x8b || head[3]&4 == 0 {
		return nil
	}
	rest := make([]byte, binary.LittleEndian.Uint16(head[10:]))
	if _, err := file.ReadAt(rest, offset+int64(len(head))); err != nil {
		return nil
	}
	fields := map[string][]byte{}
	for len(rest) >= 4 {
		n := 4 + int(binary.LittleEndian.Uint16(rest[2:]))
		if n > len(rest) {
			break
		}
		fields[string(rest[:2])], rest = rest[4:n], rest[n:]
	}
	return fields
}

func appendGzipExtraField(to []byte, id string, data []byte) []byte {
	return append(binary.LittleEndian.AppendUint16(append(to, id...), uint16(len(data))), data...)
}

// indexBlock builds the index for a block and adds each line's length to its account.
func indexBlock(text []byte, accounts map[audit.QuotaAccount]int, throttle *byteThrottle) logBlock {
	keys := make(map[uint64]bool, len(text)>>10)
	var last audit.QuotaAccount // adjacent lines usually share an account, so batch the map updates
	length := 0
	e := scanRecordBounds(text, func(line []byte, s *audit.LineScanner) {
		if !s.IsGap {
			if s.QuotaAccount != last && length > 0 {
				accounts[last], length = accounts[last]+length, 0
			}
			last, length = s.QuotaAccount, length+len(line)
		}
		s.IndexKeys(func(key []byte) { keys[hashFNV1a(key)] = true })
		throttle.recordProgress(line)
	})
	if length > 0 {
		accounts[last] += length
	}
	return logBlock{recordBounds: e, KeyBloomFilter: newBloomFilter(keys), contents: text}
}

// compress compresses the block into a buffer, placing fields at the start of the header.
func (b *logBlock) compress(to *bytes.Buffer, gz *gzip.Writer, fields []byte, throttle *byteThrottle) error {
	metadata, err := json.Marshal(b)
	if err != nil {
		return err
	}
	begin := to.Len()
	gz.Reset(to)
	gz.Extra = appendGzipExtraField(slices.Clip(fields), blockExtraFieldID, append(make([]byte, 4), metadata...))
	for part := range slices.Chunk(b.contents, bytesPerYieldCheck) {
		if _, err := gz.Write(part); err != nil {
			return err
		}
		throttle.recordProgress(part)
	}
	if err := gz.Close(); err != nil {
		return err
	}
	// Patch in the compressed length. This is safe because the checksum does not cover the header.
	binary.LittleEndian.PutUint32(to.Bytes()[begin+12+len(fields)+4:], uint32(to.Len()-begin))
	return throttle.sleepErr
}

// newDecompressingReader returns a reader for data, decompressing it if necessary. The reader is empty if the gzip
// header is corrupt.
func newDecompressingReader(name string, data io.Reader) io.Reader {
	if !strings.HasSuffix(name, compressedSuffix) {
		return data
	}
	lines, err := gzip.NewReader(data)
	if err != nil {
		return strings.NewReader("")
	}
	return lines
}

type bloomFilter []byte

func newBloomFilter(keys map[uint64]bool) bloomFilter {
	s := make(bloomFilter, min(maxBloomFilterBytes, len(keys)*bloomBitsPerKey/8+1))
	for key := range keys {
		for _, bit := range s.bitPositions(key) {
			s[bit/8] |= 1 << (bit % 8)
		}
	}
	return s
}

func (f bloomFilter) mayContain(key uint64) bool {
	for _, bit := range f.bitPositions(key) {
		if f[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func (f bloomFilter) bitPositions(key uint64) (all [bloomProbeCount]uint64) {
	step := key>>32 | 1
	for i := range all {
		all[i] = (key + uint64(i)*step) % uint64(8*len(f))
	}
	return all
}
