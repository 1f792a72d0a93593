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

// A packed file is a sequence of blocks. Each block is a gzip member, so the file is readable with zcat. The
// gzip headers index the contents, which lets a search skip most blocks without a separate index file.
const (
	// blockBytes is the maximum uncompressed size of a block.
	blockBytes = 512 << 10
	// blockMark is the ID of the gzip extra field that holds the block's length and JSON metadata.
	blockMark = "LB"
	// bitsPerKey and probes give the Bloom filter a 1% false positive rate. maxKeyBytes caps its size,
	// because a gzip header is limited to 64 KiB.
	bitsPerKey  = 10
	probes      = 7
	maxKeyBytes = 24 << 10
	// slack is the clock skew between this node and the leader that searches tolerate.
	slack = time.Hour
)

// extent summarizes a file or a block.
type extent struct {
	// FirstPosition is the position of the first record. End is the latest timestamp of any record.
	FirstPosition audit.Position `json:"first_position"`
	EndTime       time.Time      `json:"end_time,omitzero"`
	// Actions lists the account categories that appear in records or gaps. Gaps is set if there are any gap records.
	Actions []audit.Action `json:"actions"`
	HasGaps bool           `json:"has_gaps,omitempty"`
}

// extentOf returns the extent of text. It also passes every line to the callback.
func extentOf(text []byte, each func(line []byte, s *audit.Scanner)) extent {
	e := extent{FirstPosition: audit.First(text).Position}
	var s audit.Scanner
	for line := range bytes.Lines(text) {
		of := s.Account.Action
		s.Scan(line)
		if e.Actions == nil || s.Account.Action != of || s.Gap || s.Time.After(e.EndTime) {
			e.add(extent{EndTime: s.Time, Actions: []audit.Action{s.Account.Action}, HasGaps: s.Gap})
		}
		each(line, &s)
	}
	return e
}

// add extends e to include next, which must follow it in the log.
func (e *extent) add(next extent) {
	if next.EndTime.After(e.EndTime) {
		e.EndTime = next.EndTime
	}
	e.HasGaps = e.HasGaps || next.HasGaps
	for _, of := range next.Actions {
		if i, has := slices.BinarySearch(e.Actions, of); !has {
			e.Actions = slices.Insert(e.Actions, i, of)
		}
	}
}

// mayHave reports whether the extent could contain records or gaps that match q.
func (e *extent) mayHave(q *audit.Query) bool {
	return (q.Before == audit.Position{} || e.FirstPosition.Compare(q.Before) < 0) && (e.EndTime.IsZero() || !e.EndTime.Before(q.Since)) &&
		slices.ContainsFunc(e.Actions, func(of audit.Action) bool { return q.Concerns(of, "") })
}

// block is an independently readable section of a file.
type block struct {
	extent
	// Keys is a Bloom filter of the actions, paths and principals that appear in the block.
	Keys keySet `json:"keys"`

	// text holds the contents while the block is being packed. Otherwise file, at and size locate it on disk.
	text     []byte
	file     *os.File
	at, size int64
	// unindexed is set if the block should be added to the unpackedIndex.
	unindexed bool
}

func (b *block) mayHave(q *audit.Query) bool {
	if !b.extent.mayHave(q) {
		return false
	}
	if b.HasGaps || len(b.Keys) == 0 {
		return true
	}
	return !slices.ContainsFunc(q.Keys(), func(key []byte) bool { return !b.Keys.has(hash(key)) }) &&
		(len(q.Actions) == 0 || slices.ContainsFunc(q.Actions, func(a audit.Action) bool { return b.Keys.has(hash(string(a))) }))
}

// read appends up to limit bytes of the block to a buffer. It stops early if the block is corrupt.
func (b *block) read(to *bytes.Buffer, limit int64) {
	_, _ = io.CopyN(to, unpacked(b.file.Name(), io.NewSectionReader(b.file, b.at, b.size)), limit) // keep whatever is readable
}

// maxFileBytes limits how much of a file is searched. It is several times the normal file size.
const maxFileBytes = 64 << 20

// blocksOf lists the blocks in a file. If a block header is corrupt, the rest of the file is treated
// as a single block.
func (f *files) blocksOf(file *os.File) (all []block) {
	if !strings.HasSuffix(file.Name(), packed) {
		return f.index.blocksOf(file)
	}
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	for at := int64(0); at < info.Size(); at += all[len(all)-1].size {
		b := block{file: file, at: at}
		about := headerOf(file, at)[blockMark]
		if len(about) > 4 && json.Unmarshal(about[4:], &b) == nil {
			b.size = int64(binary.LittleEndian.Uint32(about))
		}
		if b.size <= 0 {
			b.size = info.Size() - at
			var begin bytes.Buffer
			b.read(&begin, 2*audit.MaxLine)
			b.extent = unknownExtent(begin.Bytes(), info.ModTime())
		}
		all = append(all, b)
	}
	return all
}

// headerOf returns the extra fields of the gzip member at the given offset.
func headerOf(file io.ReaderAt, at int64) map[string][]byte {
	var head [12]byte // the 10-byte gzip header, followed by the length of the extra fields
	if _, err := file.ReadAt(head[:], at); err != nil || head[0] != 0x1f || head[1] != 0x8b || head[3]&4 == 0 {
		return nil
	}
	rest := make([]byte, binary.LittleEndian.Uint16(head[10:]))
	if _, err := file.ReadAt(rest, at+int64(len(head))); err != nil {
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

func appendField(to []byte, mark string, data []byte) []byte {
	return append(binary.LittleEndian.AppendUint16(append(to, mark...), uint16(len(data))), data...)
}

// describe builds the index for a block and adds each line's length to its account.
func describe(text []byte, accounts map[audit.Account]int, work *throttle) block {
	keys := make(map[uint64]bool, len(text)>>10)
	var last audit.Account // adjacent lines usually share an account, so batch the map updates
	length := 0
	e := extentOf(text, func(line []byte, s *audit.Scanner) {
		if !s.Gap {
			if s.Account != last && length > 0 {
				accounts[last], length = accounts[last]+length, 0
			}
			last, length = s.Account, length+len(line)
		}
		s.Keys(func(key []byte) { keys[hash(key)] = true })
		work.processed(line)
	})
	if length > 0 {
		accounts[last] += length
	}
	return block{extent: e, Keys: newKeySet(keys), text: text}
}

// pack compresses the block into a buffer, placing fields at the start of the header.
func (b *block) pack(to *bytes.Buffer, packer *gzip.Writer, fields []byte, work *throttle) error {
	about, err := json.Marshal(b)
	if err != nil {
		return err
	}
	begin := to.Len()
	packer.Reset(to)
	packer.Extra = appendField(slices.Clip(fields), blockMark, append(make([]byte, 4), about...))
	for part := range slices.Chunk(b.text, yieldBytes) {
		if _, err := packer.Write(part); err != nil {
			return err
		}
		work.processed(part)
	}
	if err := packer.Close(); err != nil {
		return err
	}
	// Patch in the compressed length. This is safe because the checksum does not cover the header.
	binary.LittleEndian.PutUint32(to.Bytes()[begin+12+len(fields)+4:], uint32(to.Len()-begin))
	return work.err
}

// unpacked returns a reader for data, decompressing it if necessary. The reader is empty if the gzip
// header is corrupt.
func unpacked(name string, data io.Reader) io.Reader {
	if !strings.HasSuffix(name, packed) {
		return data
	}
	lines, err := gzip.NewReader(data)
	if err != nil {
		return strings.NewReader("")
	}
	return lines
}

// keySet is a Bloom filter.
type keySet []byte

func newKeySet(keys map[uint64]bool) keySet {
	s := make(keySet, min(maxKeyBytes, len(keys)*bitsPerKey/8+1))
	for key := range keys {
		for _, bit := range s.bits(key) {
			s[bit/8] |= 1 << (bit % 8)
		}
	}
	return s
}

func (s keySet) has(key uint64) bool {
	for _, bit := range s.bits(key) {
		if s[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func (s keySet) bits(key uint64) (all [probes]uint64) {
	step := key>>32 | 1
	for i := range all {
		all[i] = (key + uint64(i)*step) % uint64(8*len(s))
	}
	return all
}
