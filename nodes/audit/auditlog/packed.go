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
	// format is the version of the format of packed files.
	format = 2
	// little is the part of a file below which a principal's records count with those of all others who wrote little.
	little = 64
)

// errStopped means that the log is being closed.
var errStopped = errors.New("the log is being closed")

// summary describes a packed file. It is in the header of the first block, so nobody has to unpack the file to know it.
type summary struct {
	Format int `json:"format"`
	extent
	// Begin is the time of the first record.
	Begin time.Time `json:"begin"`
	// Bytes is the length of the lines, and Accounts that of each account's lines.
	Bytes    int               `json:"bytes"`
	Accounts map[accountID]int `json:"accounts"`
}

// accountID stands for an audit.Account.
type accountID uint64

func idOf(a audit.Account) accountID { return accountID(hash(string(a.Of) + " " + a.Principal)) }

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
	if s.Begin.IsZero() {
		s.First, s.Begin = b.First, audit.First(b.text).Time
	}
	s.add(b.extent)
	s.Bytes += len(b.text)
}

// field returns the complete summary as the field of a header. all has the length of each account's lines.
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

// summaryMark marks the summary in the header of a packed file.
const summaryMark = "LS"

// packer has the memory for packing a file. It takes one block at a time, which fits into the cache of a CPU.
type packer struct {
	lines *bufio.Reader
	gzip  *gzip.Writer
	// first has the lines of the first block, which has to wait for the summary. head has that block packed, and tail the others.
	first      []byte
	head, tail bytes.Buffer
}

// packers keeps that memory while the node is busy.
var packers = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return &packer{lines: bufio.NewReaderSize(nil, blockBytes), gzip: w}
}}

// next returns the lines of the next block, or nothing at the end. They are valid until the next call.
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

// pack fills head and tail.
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

// pack writes a packed file. It takes a small part of one CPU.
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
