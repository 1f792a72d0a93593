//go:build unix

package auditlog

import (
	"bytes"
	"io"
	"maps"
	"slices"

	"lockstep/nodes/audit"
)

// When the log is full, records are evicted from the largest account, so a noisy principal cannot push
// out anyone else's history. Eviction starts with the oldest records but keeps the first few in each
// file, which preserves the activity leading up to a flood.
const (
	// Eviction keeps the first 1/evictionKeepDivisor of an account's data in a file, or the records
	// that fit in minBytesAfterEviction if that is more. They are evicted if the file is selected again.
	evictionKeepDivisor   = 16
	minBytesAfterEviction = 1 << 10
)

type accountFileUsage struct{ fileIndex, bytes int }

// planEvictions plans the evictions needed to shrink files (oldest first) to limit bytes. For each file, it
// returns the number of bytes to keep per affected account. It returns nil if nothing can be evicted.
func planEvictions(files []rotatedFile, limit int64) (keepBytes []map[accountID]int) {
	total := 0.0
	usages := map[accountID][]*accountFileUsage{}
	used := map[accountID]float64{}
	size := func(p *accountFileUsage) float64 {
		return float64(files[p.fileIndex].size) * float64(p.bytes) / float64(files[p.fileIndex].UncompressedBytes)
	}
	for i, f := range files {
		total += float64(f.size)
		for id, n := range f.BytesByAccount {
			p := &accountFileUsage{i, n}
			usages[id], used[id] = append(usages[id], p), used[id]+size(p)
		}
	}
	for total > float64(limit) && len(usages) > 0 {
		id := largestAccount(used)
		// Skip files in which the account has little data. They either predate the flood or have already
		// been trimmed.
		i := slices.IndexFunc(usages[id], func(p *accountFileUsage) bool { return 4*size(p)*float64(len(usages[id])) >= used[id] })
		p := usages[id][i]
		before := size(p)
		if p.bytes > minBytesAfterEviction {
			p.bytes = max(p.bytes/evictionKeepDivisor, minBytesAfterEviction)
		} else {
			p.bytes = 0
			usages[id] = slices.Delete(usages[id], i, i+1)
		}
		total, used[id] = total-before+size(p), used[id]-before+size(p)
		if len(usages[id]) == 0 {
			delete(usages, id)
			delete(used, id)
		}
		if keepBytes == nil {
			keepBytes = make([]map[accountID]int, len(files))
		}
		if keepBytes[p.fileIndex] == nil {
			keepBytes[p.fileIndex] = map[accountID]int{}
		}
		keepBytes[p.fileIndex][id] = p.bytes
	}
	return keepBytes
}

func largestAccount(used map[accountID]float64) (id accountID) {
	for a, n := range used {
		if maxUsed, ok := used[id]; !ok || n > maxUsed || n == maxUsed && a < id {
			id = a
		}
	}
	return id
}

func (f *fileStore) enforceSizeLimit() error {
	for {
		old, err := f.listRotatedFiles()
		if err != nil {
			return err
		}
		total, limit := int64(0), int64(f.cfg.MaxTotalBytes-(1+maxUncompressedFiles)*f.cfg.rotationBytes())
		old = slices.DeleteFunc(f.loadSummaries(old), func(o rotatedFile) bool { return o.fileSummary == nil })
		for _, o := range old {
			total += o.size
		}
		if total <= limit {
			return nil
		}
		if keepBytes := planEvictions(old, limit); keepBytes != nil {
			err = f.evictAndMergeFiles(old, keepBytes)
		} else {
			err = f.replaceFiles(old[:1], nil)
		}
		if err != nil {
			return err
		}
	}
}

// evictAndMergeFiles performs the planned evictions, and merges adjacent files so that small files do not
// accumulate. A merged file spans at most one day, so that it can still expire on time.
func (f *fileStore) evictAndMergeFiles(old []rotatedFile, keepBytes []map[accountID]int) error {
	for from := 0; from < len(old); {
		to := from
		length := 0
		changed := false
		for ; to < len(old); to++ {
			rest := old[to].UncompressedBytes
			for id, keep := range keepBytes[to] {
				rest -= old[to].BytesByAccount[id] - keep
			}
			if to > from && (length+rest > int(f.cfg.rotationBytes()) || old[to].modTime.Sub(old[from].StartTime) > maxFileAge) {
				break
			}
			length, changed = length+rest, changed || keepBytes[to] != nil
		}
		if to > from+1 || changed {
			x := evictionFilter{gapsByAccount: map[accountID]*audit.Record{}, throttle: f.newThrottle()}
			for i, o := range old[from:to] {
				text, err := f.readRotatedFile(o)
				if err != nil {
					return err
				}
				x.filterFile(text, o.fileSummary, keepBytes[from+i])
			}
			var lines io.Reader
			if text := x.survivingLinesWithGaps(); len(text) > 0 {
				lines = bytes.NewReader(text)
			}
			if err := f.replaceFiles(old[from:to], lines); err != nil {
				return err
			}
		}
		from = to
	}
	return nil
}

type evictionFilter struct {
	survivingLines []byte
	// lastRecord is the newest record in the input.
	gapsByAccount map[accountID]*audit.Record
	lastRecord    audit.Record
	throttle      *byteThrottle
}

func (f *evictionFilter) filterFile(text []byte, s *fileSummary, keepBytes map[accountID]int) {
	seenBytes := map[accountID]int{}
	for line := range bytes.Lines(text) {
		f.throttle.recordProgress(line)
		account, gap := audit.ParseQuotaAccount(line)
		id := hashAccount(account)
		if _, hasOwnAccount := s.BytesByAccount[id]; !hasOwnAccount && !gap {
			account.Principal = ""
			id = hashAccount(account)
		}
		seenBytes[id] += len(line)
		if limit, isLimited := keepBytes[id]; gap && account.Action != "" || !gap && isLimited && seenBytes[id] > limit {
			f.countEvicted(id, account, line)
			continue
		}
		f.survivingLines = append(f.survivingLines, line...)
	}
	if r := audit.LastRecord(text); r.Action != "" {
		f.lastRecord = r
	}
}

// countEvicted counts an evicted line, including any lost records that the line itself reports.
func (f *evictionFilter) countEvicted(id accountID, account audit.QuotaAccount, line []byte) {
	missing := f.gapsByAccount[id]
	if missing != nil && !bytes.Contains(line, []byte(`"lost_records":`)) {
		missing.LostRecords++
		return
	}
	r, err := audit.ParseLine(line)
	if err != nil {
		return // torn write
	}
	if r.Action != audit.ActionGap {
		after := r.Position
		after.Ordinal -= min(after.Ordinal, 1)
		r.LostRecords = r.LostRecords + 1
		r.GapAfterPosition = &after
		r.GapStartTime = r.Time
	}
	if missing != nil {
		missing.LostRecords += r.LostRecords
		return
	}
	missing = &audit.Record{
		Action: audit.ActionGap, GapAction: account.Action, LostRecords: r.LostRecords, GapAfterPosition: r.GapAfterPosition,
		GapStartTime: r.GapStartTime, Reason: "records exceeded their share of the log",
	}
	if account.Principal != "" {
		missing.Principal = r.QuotaAccount().Principal // account.Principal is JSON-escaped, so use the parsed value
	}
	f.gapsByAccount[id] = missing
}

func (f *evictionFilter) survivingLinesWithGaps() []byte {
	for _, id := range slices.Sorted(maps.Keys(f.gapsByAccount)) {
		gap := f.gapsByAccount[id]
		gap.Time, gap.Position = f.lastRecord.Time, f.lastRecord.Position
		f.survivingLines = audit.AppendLine(f.survivingLines, gap)
	}
	return f.survivingLines
}
