//go:build unix

package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/klauspost/compress/gzip"

	"lockstep/nodes/audit"
)

const (
	packed = ".gz"
	// format is how files are packed. Those of earlier versions are packed again, in the background.
	format = 2
	// little is the part of a file below which a principal's records count with those of all others who wrote little.
	little = 64
)

// errStopped means that the log is being closed.
var errStopped = errors.New("the log is being closed")

// summary says what a packed file has. It is in the header of the first block, so nobody has to unpack the file to know it.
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

// hash is FNV-1a, as in hash/fnv, for texts of which there are many.
func hash[T string | []byte](text T) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	return h
}

// summarize divides lines into blocks, and describes these and the whole. It reads each line once.
func summarize(text []byte, work *effort) (s *summary, blocks []block) {
	first, all := audit.First(text), map[audit.Account]int{}
	s = &summary{Format: format, extent: extent{First: first.Position}, Begin: first.Time, Bytes: len(text), Accounts: map[accountID]int{}}
	for rest := text; len(rest) > 0; {
		n := len(rest)
		if end := bytes.IndexByte(rest[min(blockBytes, n):], '\n'); end >= 0 {
			n = blockBytes + end + 1
		}
		b := describe(rest[:n], all, work)
		s.add(b.extent)
		blocks, rest = append(blocks, b), rest[n:]
	}
	for a, n := range all {
		if n < len(text)/little {
			a.Principal = ""
		}
		s.Accounts[idOf(a)] += n
	}
	return s, blocks
}

// summaryMark marks the summary in the header of a packed file.
const summaryMark = "LS"

// pack writes a packed file. It takes a small part of one processor.
func (f *files) pack(path string, text []byte) (err error) {
	to, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	work := f.newEffort()
	s, blocks := summarize(text, work)
	about, err := json.Marshal(s)
	if err != nil {
		return err
	}
	var member bytes.Buffer
	packer, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	fields := appendField(nil, summaryMark, about)
	for _, b := range blocks {
		if err := b.pack(&member, packer, fields, work); err != nil {
			return err
		}
		if _, err := to.Write(member.Bytes()); err != nil {
			return err
		}
		fields = nil
	}
	return to.Sync()
}

// summaryOf returns the summary of a packed file, or nil if it has none.
func summaryOf(file *os.File) *summary {
	s := new(summary)
	if json.Unmarshal(headerOf(file, 0)[summaryMark], s) != nil || s.Bytes <= 0 {
		return nil
	}
	return s
}
