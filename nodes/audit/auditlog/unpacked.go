//go:build unix

package auditlog

import (
	"bufio"
	"io"
	"os"
	"time"

	"lockstep/nodes/audit"
)

// maxRemembered bounds the blocks in an unpackedIndex. It is twice as many as all unpacked files have.
const maxRemembered = 2 * (maxUnpacked + 1) * maxFile / blockBytes

// unpackedIndex remembers what searches have found in the blocks of files that are not packed yet. Otherwise each search would read
// the whole current file. Only one goroutine at a time may use it.
type unpackedIndex map[blockID]block

// blockID identifies the lines of a block, also after their file was renamed, or truncated and written again.
type blockID struct {
	first    audit.Position
	at, size int64
}

func (b *block) id() blockID { return blockID{b.First, b.at, b.size} }

// blocksOf divides a file that is not packed into blocks of whole lines.
func (x unpackedIndex) blocksOf(file *os.File) (all []block) {
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	end, lines := min(info.Size(), maxFileBytes), bufio.NewReader(nil)
	lineAt := func(at int64) []byte {
		lines.Reset(io.NewSectionReader(file, at, max(0, end-at)))
		line, _ := lines.ReadBytes('\n') // what can be read counts
		return line
	}
	for at := int64(0); at < end; at += all[len(all)-1].size {
		b := block{file: file, at: at, size: min(end-at, blockBytes+int64(len(lineAt(at+blockBytes))))}
		b.extent = unknownExtent(lineAt(at), info.ModTime())
		if known, found := x[b.id()]; found {
			b.extent, b.Keys = known.extent, known.Keys
		} else {
			b.unindexed = at+b.size < end && b.First != audit.Position{} // the last block may still grow
		}
		all = append(all, b)
	}
	return all
}

// learn indexes a block whose lines a search has read.
func (x unpackedIndex) learn(b *block, text []byte) {
	if !b.unindexed || int64(len(text)) != b.size {
		return
	}
	if len(x) >= maxRemembered {
		clear(x)
	}
	described := describe(text, map[audit.Account]int{}, nil /* throttle */)
	x[b.id()] = block{extent: described.extent, Keys: described.Keys}
}

// unknownExtent returns an extent that covers all lines with this beginning, in a file that was last changed at a time.
func unknownExtent(beginning []byte, changed time.Time) extent {
	return extent{First: audit.First(beginning).Position, End: changed.Add(slack), Of: []audit.Action{""}}
}
