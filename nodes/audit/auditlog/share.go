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
	// Eviction keeps the first 1/firstPart of an account's data in a file, unless that is less than firstBytes.
	firstPart  = 16
	firstBytes = 1 << 10
)

// part is the amount of data that one account has in one file.
type part struct{ file, bytes int }

// cut plans the evictions needed to shrink files (oldest first) to limit bytes. For each file, it
// returns the number of bytes to keep per affected account. It returns nil if nothing can be evicted.
func cut(files []rotatedFile, limit int64) (cuts []map[accountID]int) {
	total := 0.0
	parts := map[accountID][]*part{}
	used := map[accountID]float64{}
	size := func(p *part) float64 {
		return float64(files[p.file].size) * float64(p.bytes) / float64(files[p.file].Bytes)
	}
	for i, f := range files {
		total += float64(f.size)
		for id, n := range f.Accounts {
			p := &part{i, n}
			parts[id], used[id] = append(parts[id], p), used[id]+size(p)
		}
	}
	for total > float64(limit) && len(parts) > 0 {
		id := largest(used)
		// Skip files in which the account has little data. They either predate the flood or have already
		// been trimmed.
		i := slices.IndexFunc(parts[id], func(p *part) bool { return 4*size(p)*float64(len(parts[id])) >= used[id] })
		p := parts[id][i]
		before := size(p)
		p.bytes /= firstPart
		if p.bytes < firstBytes {
			p.bytes = 0
			parts[id] = slices.Delete(parts[id], i, i+1)
		}
		total, used[id] = total-before+size(p), used[id]-before+size(p)
		if len(parts[id]) == 0 {
			delete(parts, id)
			delete(used, id)
		}
		if cuts == nil {
			cuts = make([]map[accountID]int, len(files))
		}
		if cuts[p.file] == nil {
			cuts[p.file] = map[accountID]int{}
		}
		cuts[p.file][id] = p.bytes
	}
	return cuts
}

func largest(used map[accountID]float64) (id accountID) {
	for a, n := range used {
		if limit, some := used[id]; !some || n > limit || n == limit && a < id {
			id = a
		}
	}
	return id
}

// share evicts records until the log is within its size limit.
func (f *files) share() error {
	for {
		old, err := f.rotated()
		if err != nil {
			return err
		}
		total, limit := int64(0), int64(f.cfg.Total-(1+maxUnpacked)*f.cfg.fileSize())
		old = slices.DeleteFunc(f.summarized(old), func(o rotatedFile) bool { return o.summary == nil })
		for _, o := range old {
			total += o.size
		}
		if total <= limit {
			return nil
		}
		if cuts := cut(old, limit); cuts != nil {
			err = f.condense(old, cuts)
		} else {
			err = f.replace(old[:1], nil)
		}
		if err != nil {
			return err
		}
	}
}

// condense performs the evictions planned by cut, and merges adjacent files so that small files do not
// accumulate. A merged file spans at most one day, so that it can still expire on time.
func (f *files) condense(old []rotatedFile, cuts []map[accountID]int) error {
	for from := 0; from < len(old); {
		to := from
		length := 0
		changed := false
		for ; to < len(old); to++ {
			rest := old[to].Bytes
			for id, keep := range cuts[to] {
				rest -= old[to].Accounts[id] - keep
			}
			if to > from && (length+rest > int(f.cfg.fileSize()) || old[to].at.Sub(old[from].StartTime) > maxFileAge) {
				break
			}
			length, changed = length+rest, changed || cuts[to] != nil
		}
		if to > from+1 || changed {
			x := excerpt{gaps: map[accountID]*audit.Record{}, work: f.newThrottle()}
			for i, o := range old[from:to] {
				text, err := f.read(o)
				if err != nil {
					return err
				}
				x.add(text, o.summary, cuts[from+i])
			}
			var lines io.Reader
			if text := x.lines(); len(text) > 0 {
				lines = bytes.NewReader(text)
			}
			if err := f.replace(old[from:to], lines); err != nil {
				return err
			}
		}
		from = to
	}
	return nil
}

// excerpt accumulates the lines that survive eviction.
type excerpt struct {
	text []byte
	// gaps holds a gap record per affected account. last is the newest record in the input.
	gaps map[accountID]*audit.Record
	last audit.Record
	work *throttle
}

func (x *excerpt) add(text []byte, s *summary, cuts map[accountID]int) {
	had := map[accountID]int{}
	for line := range bytes.Lines(text) {
		x.work.processed(line)
		account, gap := audit.AccountOf(line)
		id := idOf(account)
		if _, much := s.Accounts[id]; !much && !gap {
			account.Principal = ""
			id = idOf(account)
		}
		had[id] += len(line)
		if limit, less := cuts[id]; gap && account.Action != "" || !gap && less && had[id] > limit {
			x.leaveOut(id, account, line)
			continue
		}
		x.text = append(x.text, line...)
	}
	if r := audit.Last(text); r.Action != "" {
		x.last = r
	}
}

// leaveOut counts an evicted line, including any lost records that the line itself reports.
func (x *excerpt) leaveOut(id accountID, account audit.Account, line []byte) {
	missing := x.gaps[id]
	if missing != nil && !bytes.Contains(line, []byte(`"lost_records":`)) {
		missing.LostRecords++
		return
	}
	r, err := audit.ParseLine(line)
	if err != nil {
		return // torn write
	}
	if r.Action != audit.Gap {
		after := r.Position
		after.Ordinal -= min(after.Ordinal, 1)
		r.LostRecords = r.LostRecords + 1
		r.GapAfter = &after
		r.GapSince = r.Time
	}
	if missing != nil {
		missing.LostRecords += r.LostRecords
		return
	}
	missing = &audit.Record{
		Action: audit.Gap, GapAction: account.Action, LostRecords: r.LostRecords, GapAfter: r.GapAfter,
		GapSince: r.GapSince, Reason: "records exceeded their share of the log",
	}
	if account.Principal != "" {
		missing.Principal = r.Account().Principal // account.Principal is JSON-escaped, so use the parsed value
	}
	x.gaps[id] = missing
}

// lines returns the surviving lines followed by the gap records.
func (x *excerpt) lines() []byte {
	for _, id := range slices.Sorted(maps.Keys(x.gaps)) {
		gap := x.gaps[id]
		gap.Time, gap.Position = x.last.Time, x.last.Position
		x.text = audit.AppendLine(x.text, gap)
	}
	return x.text
}
