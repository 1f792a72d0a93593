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
	compressedSuffix  = ".gz"
	fileFormatVersion = 3
	// Principals whose records make up less than 1/smallAccountDivisor of a file share a single account.
	smallAccountDivisor = 64
)

var errLogClosing = errors.New("the log is being closed")

// fileSummary describes a compressed file. It is stored in the first block's header, so it can be read without
// decompression.
type fileSummary struct {
	Format int `json:"format"`
	recordBounds
	StartTime time.Time `json:"start_time"`
	// UncompressedBytes is the uncompressed size, and BytesByAccount breaks it down by account.
	UncompressedBytes int               `json:"bytes"`
	BytesByAccount    map[accountID]int `json:"accounts"`
}

// accountID is the hash of an audit.QuotaAccount.
type accountID uint64

func hashAccount(a audit.QuotaAccount) accountID {
	return accountID(hashFNV1a(string(a.Action) + " " + a.Principal))
}

// hashFNV1a is like hash/fnv, without allocations.
func hashFNV1a[T string | []byte](text T) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	return h
}

func (s *fileSummary) addBlock(b *logBlock) {
	if s.StartTime.IsZero() {
		s.FirstPosition, s.StartTime = b.FirstPosition, audit.FirstRecord(b.contents).Time
	}
	s.extend(b.recordBounds)
	s.UncompressedBytes += len(b.contents)
}

// encodeExtraField encodes the summary as a gzip extra field. all holds the byte count per account.
func (s *fileSummary) encodeExtraField(all map[audit.QuotaAccount]int) ([]byte, error) {
	s.Format, s.BytesByAccount = fileFormatVersion, map[accountID]int{}
	for a, n := range all {
		if n < s.UncompressedBytes/smallAccountDivisor {
			a.Principal = ""
		}
		s.BytesByAccount[hashAccount(a)] += n
	}
	metadata, err := json.Marshal(s)
	return appendGzipExtraField(nil, summaryExtraFieldID, metadata), err
}

const summaryExtraFieldID = "LS"

// fileCompressor holds the buffers for compressing a file. It works on one block at a time to stay
// within the CPU cache.
type fileCompressor struct {
	lineReader *bufio.Reader
	gzipWriter *gzip.Writer
	// firstBlockText holds the first block until the summary is ready. compressedFirstBlock is its
	// compressed form, and compressedLaterBlocks holds the remaining blocks.
	firstBlockText                              []byte
	compressedFirstBlock, compressedLaterBlocks bytes.Buffer
}

var compressorPool = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return &fileCompressor{lineReader: bufio.NewReaderSize(nil, maxBlockBytes), gzipWriter: w}
}}

// readNextBlock returns the next block, or an empty slice at EOF. The result is valid until the next call.
func (c *fileCompressor) readNextBlock() ([]byte, error) {
	text, err := c.lineReader.Peek(maxBlockBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if end := bytes.LastIndexByte(text, '\n'); err == nil && end >= 0 {
		text = text[:end+1]
	}
	_, err = c.lineReader.Discard(len(text))
	return text, err
}

// compress writes the first block to c.compressedFirstBlock and the remaining blocks to
// c.compressedLaterBlocks.
func (c *fileCompressor) compress(lines io.Reader, throttle *byteThrottle) error {
	c.lineReader.Reset(lines)
	c.compressedFirstBlock.Reset()
	c.compressedLaterBlocks.Reset()
	var s fileSummary
	var first logBlock
	accounts := map[audit.QuotaAccount]int{}
	for {
		text, err := c.readNextBlock()
		if err != nil {
			return err
		}
		if len(text) == 0 {
			break
		}
		b := indexBlock(text, accounts, throttle)
		s.addBlock(&b)
		if first.contents == nil {
			c.firstBlockText = append(c.firstBlockText[:0], text...)
			first, first.contents = b, c.firstBlockText
		} else if err := b.compress(&c.compressedLaterBlocks, c.gzipWriter, nil /* fields */, throttle); err != nil {
			return err
		}
	}
	metadata, err := s.encodeExtraField(accounts)
	if err != nil {
		return err
	}
	return first.compress(&c.compressedFirstBlock, c.gzipWriter, metadata, throttle)
}

// writeCompressedFile is throttled to a fraction of one CPU.
func (f *fileStore) writeCompressedFile(path string, lines io.Reader) error {
	p := compressorPool.Get().(*fileCompressor)
	defer compressorPool.Put(p)
	if err := p.compress(lines, f.newThrottle()); err != nil {
		return err
	}
	to, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, io.MultiReader(&p.compressedFirstBlock, &p.compressedLaterBlocks))
	return errors.Join(err, to.Sync(), to.Close())
}

// readFileSummary returns the summary of a compressed file, or nil if it has none.
func readFileSummary(file *os.File) *fileSummary {
	s := new(fileSummary)
	if json.Unmarshal(readGzipExtraFields(file, 0)[summaryExtraFieldID], s) != nil ||
		s.Format != fileFormatVersion || s.UncompressedBytes <= 0 {
		return nil
	}
	return s
}
