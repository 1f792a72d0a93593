//go:build unix

package auditlog

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/nodes/audit"
)

// searchAllPages returns all matching records, newest first, and any gaps.
func searchAllPages(t *testing.T, l *Log, q audit.Query) (records []audit.Record, missing []audit.GapSpan) {
	t.Helper()
	for q.PathPrefix, q.Limit = "/", audit.MaxPageSize; ; {
		page, err := l.Search(t.Context(), q)
		require.NoError(t, err)
		for _, h := range page.Hits {
			records = append(records, h.Record)
		}
		missing = append(missing, page.Gaps...)
		q.BeforePosition = page.NextPosition
		if !page.HasMore() {
			return records, missing
		}
	}
}

// floodLog records many grants and revocations for one principal, using incompressible text.
func floodLog(l *Log, principal string, records int) {
	random := rand.New(rand.NewPCG(1, uint64(records)))
	text := func() string {
		var b strings.Builder
		for range 200 {
			b.WriteByte("abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ-_"[random.IntN(64)])
		}
		return b.String()
	}
	for i := range records {
		r := audit.Record{Action: audit.ActionGranted, Principal: principal, Path: "/" + text(), Client: text()}
		if i%2 == 1 {
			r.Action, r.Actor = audit.ActionRevoked, principal
		}
		l.AddRecord(r)
		if i%1000 == 0 {
			time.Sleep(time.Second)
		}
	}
	time.Sleep(time.Minute)
}

func directorySize(t *testing.T, directory string) (bytes int64) {
	t.Helper()
	entries, err := os.ReadDir(directory)
	require.NoError(t, err)
	for _, e := range entries {
		info, err := e.Info()
		require.NoError(t, err)
		bytes += info.Size()
	}
	return bytes
}

// When one principal overflows the log, other principals' records survive, as do its own earlier and
// rare records. Evicted records are counted.
func TestFloodEvictsOnlyOwnRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		l := mustOpen(t, cfg)
		const records, uses, victims = 12_000, 500, 6
		for i := range uses {
			l.AddRecord(audit.Record{Action: audit.ActionGranted, Principal: fmt.Sprint("user", i%50), Path: "/orders"})
		}
		l.AddRecord(audit.Record{Action: audit.ActionGranted, Principal: "mallory", Path: "/before"})
		for range victims { // a single record could survive by chance at the start of a file
			floodLog(l, "mallory", records/2/victims)
			l.AddRecord(audit.Record{Action: audit.ActionRevoked, Principal: "mallory", Actor: "alice", Path: "/orders"})
		}
		l.AddRecord(audit.Record{Action: audit.ActionPermissionsSet, Principal: "mallory", Reason: "+ mallory may admin at /"})
		l.AddRecord(audit.Record{Action: audit.ActionLockBroken, Principal: "user1", Actor: "mallory", Path: "/orders"})
		floodLog(l, "mallory", records/2)

		check := func() {
			for i := range 3 {
				got, _ := searchAllPages(t, l, audit.Query{Principal: fmt.Sprint("user", i), Actions: []audit.Action{audit.ActionGranted}})
				assert.Len(t, got, uses/50)
			}
			got, _ := searchAllPages(t, l, audit.Query{Principal: "alice"})
			assert.Len(t, got, victims, "mallory has displaced what was done to it")
			for _, action := range []audit.Action{audit.ActionPermissionsSet, audit.ActionLockBroken} {
				got, missing := searchAllPages(t, l, audit.Query{Actions: []audit.Action{action}})
				assert.Len(t, got, 1, action)
				assert.LessOrEqual(t, len(missing), 1, "nothing like this is missing since the log began")
			}
			got, missing := searchAllPages(t, l, audit.Query{Principal: "mallory"})
			sum := len(got)
			for _, m := range missing {
				sum += int(m.LostRecords)
			}
			assert.Equal(t, records+3+victims, sum)
			assert.Greater(t, len(got), records/100, "it has a share, too")
			assert.Equal(t, "/before", got[len(got)-1].Path)
			assert.Less(t, directorySize(t, cfg.Directory), int64(cfg.MaxTotalBytes))
		}
		check()
		require.NoError(t, l.Close())
		l = mustOpen(t, cfg)
		defer l.Close()
		check()
	})
}

func TestEvictionKeepsFirstRecordsOfSmallFile(t *testing.T) {
	const size, account = 12 << 10, accountID(1)
	file := rotatedFile{size: size, fileSummary: &fileSummary{UncompressedBytes: size, BytesByAccount: map[accountID]int{account: size}}}
	keepBytes := planEvictions([]rotatedFile{file, file}, 2*size-1)
	assert.Equal(t, []map[accountID]int{{account: minBytesAfterEviction}, nil}, keepBytes)
}

// The disk must not fill up when records arrive faster than they can be compressed.
func TestWriterBlocksOnCompressionBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		l := mustOpen(t, cfg)
		defer l.Close()
		l.store.maintenanceWG.Go(func() { // simulate very slow compression
			l.store.isMaintenanceRunning.Store(true)
			time.Sleep(time.Hour)
			l.store.isMaintenanceRunning.Store(false)
		})
		const records = 8_000
		floodLog(l, "mallory", records)
		l.AddRecord(audit.Record{Action: audit.ActionGranted, Principal: "ci"})
		files, err := l.store.listRotatedFiles()
		require.NoError(t, err)
		assert.Len(t, files, maxUncompressedFiles)
		time.Sleep(2 * time.Hour)
		got, _ := searchAllPages(t, l, audit.Query{Principal: "ci"})
		assert.Len(t, got, 1)
		assert.Less(t, directorySize(t, cfg.Directory), int64(cfg.MaxTotalBytes))
	})
}

// An account within its fair share never loses records.
func TestProp_AccountWithinFairShareIsNotEvicted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		files, used, total := []rotatedFile{}, map[accountID]float64{}, int64(0)
		for range rapid.IntRange(1, 20).Draw(t, "files") {
			o := rotatedFile{size: rapid.Int64Range(1, 1<<20).Draw(t, "size"), fileSummary: &fileSummary{BytesByAccount: map[accountID]int{}}}
			for range rapid.IntRange(1, 5).Draw(t, "accounts") {
				n := rapid.IntRange(1, 1<<22).Draw(t, "bytes")
				o.BytesByAccount[accountID(rapid.IntRange(1, 8).Draw(t, "account"))] += n
				o.UncompressedBytes += n
			}
			for id, n := range o.BytesByAccount {
				used[id] += float64(o.size) * float64(n) / float64(o.UncompressedBytes)
			}
			files, total = append(files, o), total+o.size
		}
		limit := rapid.Int64Range(0, 2*total).Draw(t, "most")
		rest := float64(total)
		for i, keepBytes := range planEvictions(files, limit) {
			for id, keep := range keepBytes {
				require.Greater(t, used[id]*1.001, float64(limit)/float64(len(used)))
				rest -= float64(files[i].size) * float64(files[i].BytesByAccount[id]-keep) / float64(files[i].UncompressedBytes)
			}
		}
		require.LessOrEqual(t, rest, float64(limit)+1)
	})
}

func TestSearchSkipsNonMatchingFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := mustOpen(t, testConfig(t))
		defer l.Close()
		floodLog(l, "ci", 500)
		l.AddRecord(audit.Record{Action: audit.ActionLockBroken, Principal: "ci", Actor: "alice", Path: `/"ä/b`})
		floodLog(l, "ci", 500)
		const few = 3 // the current file, the oldest file and the matching file
		for name, c := range map[string]struct {
			query audit.Query
			found int
			all   bool
		}{
			"everything": {audit.Query{PathPrefix: "/"}, 100, true},
			"rare":       {audit.Query{PathPrefix: "/", Actions: []audit.Action{audit.ActionLockBroken}}, 1, false},
			"rare and not": {
				audit.Query{PathPrefix: "/", Actions: []audit.Action{audit.ActionLockBroken, audit.ActionGranted}}, 100, true,
			},
			"below a path":           {audit.Query{PathPrefix: `/"ä`}, 1, false},
			"at a path":              {audit.Query{PathPrefix: `/"ä/b`, ExactPath: true}, 1, false},
			"nowhere":                {audit.Query{PathPrefix: "/nowhere"}, 0, false},
			"before the first files": {audit.Query{PathPrefix: "/", BeforePosition: audit.Position{Epoch: 1, Node: "n1", Ordinal: 50}}, 49, false},
		} {
			chunks, done, err := l.store.candidateChunks(&c.query)
			require.NoError(t, err)
			read := 0
			for range chunks {
				read++
			}
			done()
			assert.Equal(t, c.all, read > few, "%s: %d files", name, read)
			c.query.Limit = 100
			got, err := l.Search(t.Context(), c.query)
			require.NoError(t, err)
			assert.Len(t, got.Hits, c.found, name)
		}
	})
}
