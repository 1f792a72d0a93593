//go:build unix

package auditlog

import (
	"bufio"
	"io"
	"os"
	"time"

	"lockstep/nodes/audit"
)

// maxRemembered is the capacity of an unpackedIndex: twice the maximum number of uncompressed blocks.
const maxRemembered = 2 * (maxUnpacked + 1) * maxFile / blockBytes

// unpackedIndex caches block indexes for uncompressed files, so that searches do not have to reread
// the entire active file. It is not safe for concurrent use.
type unpackedIndex map[blockID]block

// blockID identifies a block's contents, even if its file is renamed, or truncated and rewritten.
type blockID struct {
	first    audit.Position
	at, size int64
}

func (b *block) id() blockID { return blockID{b.FirstPosition, b.at, b.size} }

// blocksOf splits an uncompressed file into blocks at line boundaries.
func (x unpackedIndex) blocksOf(file *os.File) (all []block) {
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	end, lines := min(info.Size(), maxFileBytes), bufio.NewReader(nil)
	lineAt := func(at int64) []byte {
		lines.Reset(io.NewSectionReader(file, at, max(0, end-at)))
		line, _ := lines.ReadBytes('\n') // keep whatever is readable
		return line
	}
	for at := int64(0); at < end; at += all[len(all)-1].size {
		b := block{file: file, at: at, size: min(end-at, blockBytes+int64(len(lineAt(at+blockBytes))))}
		b.extent = unknownExtent(lineAt(at), info.ModTime())
		if known, found := x[b.id()]; found {
			b.extent, b.Keys = known.extent, known.Keys
		} else {
			b.unindexed = at+b.size < end && b.FirstPosition != audit.Position{} // the last block may still grow
		}
		all = append(all, b)
	}
	return all
}

// learn indexes a block after a search has read it.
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

// unknownExtent returns a conservative extent for an unindexed block, based on its first line and the
// file's modification time.
func unknownExtent(beginning []byte, changed time.Time) extent {
	return extent{FirstPosition: audit.First(beginning).Position, EndTime: changed.Add(slack), Actions: []audit.Action{""}}
}
