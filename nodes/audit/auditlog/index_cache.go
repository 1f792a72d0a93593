//go:build unix

package auditlog

import (
	"bufio"
	"io"
	"os"
	"time"

	"lockstep/nodes/audit"
)

// maxCachedBlocks is the capacity of a blockIndexCache: twice the maximum number of uncompressed
// blocks.
const maxCachedBlocks = 2 * (maxUncompressedFiles + 1) * maxRotationBytes / maxBlockBytes

// blockIndexCache caches block indexes for uncompressed files, so that searches do not have to reread
// the entire active file. It is not safe for concurrent use.
type blockIndexCache map[blockID]logBlock

// blockID identifies a block's contents, even if its file is renamed, or truncated and rewritten.
type blockID struct {
	firstPosition audit.Position
	offset, size  int64
}

func (b *logBlock) id() blockID { return blockID{b.FirstPosition, b.offset, b.size} }

// listBlocks splits an uncompressed file into blocks at line boundaries.
func (c blockIndexCache) listBlocks(file *os.File) (all []logBlock) {
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	end, lines := min(info.Size(), maxSearchedFileBytes), bufio.NewReader(nil)
	lineAt := func(offset int64) []byte {
		lines.Reset(io.NewSectionReader(file, offset, max(0, end-offset)))
		line, _ := lines.ReadBytes('\n') // keep whatever is readable
		return line
	}
	for offset := int64(0); offset < end; offset += all[len(all)-1].size {
		b := logBlock{file: file, offset: offset, size: min(end-offset, maxBlockBytes+int64(len(lineAt(offset+maxBlockBytes))))}
		b.recordBounds = unindexedBlockBounds(lineAt(offset), info.ModTime())
		if known, found := c[b.id()]; found {
			b.recordBounds, b.KeyBloomFilter = known.recordBounds, known.KeyBloomFilter
		} else {
			b.needsIndexing = offset+b.size < end && b.FirstPosition != audit.Position{} // the last block may still grow
		}
		all = append(all, b)
	}
	return all
}

// addBlock indexes a block after a search has read it.
func (c blockIndexCache) addBlock(b *logBlock, text []byte) {
	if !b.needsIndexing || int64(len(text)) != b.size {
		return
	}
	if len(c) >= maxCachedBlocks {
		clear(c)
	}
	indexed := indexBlock(text, map[audit.QuotaAccount]int{}, nil /* throttle */)
	c[b.id()] = logBlock{recordBounds: indexed.recordBounds, KeyBloomFilter: indexed.KeyBloomFilter}
}

// unindexedBlockBounds returns the bounds of an unindexed block, based on its first line and the file's
// modification time.
func unindexedBlockBounds(beginning []byte, modTime time.Time) recordBounds {
	return recordBounds{FirstPosition: audit.FirstRecord(beginning).Position, EndTime: modTime.Add(maxClockSkew), Actions: []audit.Action{""}}
}
