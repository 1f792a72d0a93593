//go:build unix

package auditlog

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"

	"lockstep/nodes/audit"
)

const (
	packed = ".gz"
	// format is the packed file format version.
	format = 2
	// little sets the threshold for low-volume principals. Principals whose records make up less than
	// 1/little of a file share a single account.
	little = 64
)

// errStopped means that the log is being closed.
var errStopped = errors.New("the log is being closed")

// summary describes a packed file. It is stored in the first block's header, so it can be read without
// decompression.
type summary struct {
	Format int `json:"format"`
	extent
	// StartTime is the time of the first record.
	StartTime time.Time `json:"start_time"`
	// Bytes is the uncompressed size, and Accounts breaks it down by account.
	Bytes    int               `json:"bytes"`
	Accounts map[accountID]int `json:"accounts"`
}

// accountID is the hash of an audit.Account.
type accountID uint64

func idOf(a audit.Account) accountID { return accountID(hash(string(a.Action) + " " + a.Principal)) }

// hash is FNV-1a, as in hash/fnv, without allocations.
func hash[T string | []byte](text T) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	return h
}

// count adds a block to the summary.
func (s *summary) count(b *block) {
	if s.StartTime.IsZero() {
		s.FirstPosition, s.StartTime = b.FirstPosition, audit.First(b.text).Time
	}
	s.add(b.extent)
	s.Bytes += len(b.text)
}

// field encodes the summary as a gzip extra field. all holds the byte count per account.
func (s *summary) field(all map[audit.Account]int) ([]byte, error) {
	s.Format, s.Accounts = format, map[accountID]int{}
	for a, n := range all {
		if n < s.Bytes/little {
			a.Principal = ""
		}
		s.Accounts[idOf(a)] += n
	}
	about, err := json.Marshal(s)
	return appendField(nil, summaryMark, about), err
}

// summaryMark is the ID of the gzip extra field that holds the summary.
const summaryMark = "LS"

// packer holds the buffers for compressing a file. It works on one block at a time to stay within the CPU cache.
type packer struct {
	lines *bufio.Reader
	gzip  *gzip.Writer
	// first holds the first block until the summary is ready. head is its compressed form, and tail
	// holds the remaining blocks.
	first      []byte
	head, tail bytes.Buffer
}

var packers = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return &packer{lines: bufio.NewReaderSize(nil, blockBytes), gzip: w}
}}

// next returns the next block, or an empty slice at EOF. The result is valid until the next call.
func (p *packer) next() ([]byte, error) {
	text, err := p.lines.Peek(blockBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if end := bytes.LastIndexByte(text, '\n'); err == nil && end >= 0 {
		text = text[:end+1]
	}
	_, err = p.lines.Discard(len(text))
	return text, err
}

// pack compresses lines, writing the first block to p.head and the remaining blocks to p.tail.
func (p *packer) pack(lines io.Reader, work *throttle) error {
	p.lines.Reset(lines)
	p.head.Reset()
	p.tail.Reset()
	var s summary
	var first block
	accounts := map[audit.Account]int{}
	for {
		text, err := p.next()
		if err != nil {
			return err
		}
		if len(text) == 0 {
			break
		}
		b := describe(text, accounts, work)
		s.count(&b)
		if first.text == nil {
			p.first = append(p.first[:0], text...)
			first, first.text = b, p.first
		} else if err := b.pack(&p.tail, p.gzip, nil /* fields */, work); err != nil {
			return err
		}
	}
	about, err := s.field(accounts)
	if err != nil {
		return err
	}
	return first.pack(&p.head, p.gzip, about, work)
}

// pack writes a compressed file. It is throttled to a fraction of one CPU.
func (f *files) pack(path string, lines io.Reader) error {
	p := packers.Get().(*packer)
	defer packers.Put(p)
	if err := p.pack(lines, f.newThrottle()); err != nil {
		return err
	}
	to, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, io.MultiReader(&p.head, &p.tail))
	return errors.Join(err, to.Sync(), to.Close())
}

// summaryOf returns the summary of a packed file, or nil if it has none.
func summaryOf(file *os.File) *summary {
	s := new(summary)
	if json.Unmarshal(headerOf(file, 0)[summaryMark], s) != nil || s.Format != format || s.Bytes <= 0 {
		return nil
	}
	return s
}
