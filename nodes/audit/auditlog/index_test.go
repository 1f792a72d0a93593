//go:build unix

package auditlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/audit"
)

var rareBrokenRecord = audit.Record{
	Action: audit.ActionLockBroken, Path: "/deploy", Principal: "ci", Client: "ci@build-7[4711] make",
	Actor: "alice", Reason: "the deployment is stuck",
}

// writeCompressedFiles writes a day's worth of compressed files. The callback can modify each routine record.
func writeCompressedFiles(tb testing.TB, cfg Config, records, perFile int, change func(i int, r *audit.Record)) {
	tb.Helper()
	require.NoError(tb, os.MkdirAll(cfg.Directory, 0o700))
	f, err := openFileStore(cfg, nil)
	require.NoError(tb, err)
	defer f.close()
	f.throttleSleepFunc = func(time.Duration) error { return nil }
	begin := time.Now().Add(-24 * time.Hour)
	var text []byte
	for i := range records {
		r := audit.Record{
			Time: toRecordTime(begin.Add(time.Duration(i) * 24 * time.Hour / time.Duration(records))), Action: audit.ActionGranted,
			Path: fmt.Sprint("/load/w", i%97), Principal: "loader", Client: fmt.Sprintf("app@web%d[%d] worker", i%13, i%30_000),
			Session: uint64(i % 997), Mode: "exclusive", Token: uint64(i + 1), Position: audit.Position{Epoch: 1, Index: uint64(i + 1), Ordinal: 1},
		}
		if i%2 == 1 {
			r.Action = audit.ActionReleased
		}
		change(i, &r)
		text = audit.AppendLine(text, &r)
		if (i+1)%perFile == 0 || i == records-1 {
			name := joinPath(cfg.Directory, fmt.Sprintf("audit.%06d.log.gz", (i+perFile)/perFile))
			require.NoError(tb, f.writeCompressedFile(name, bytes.NewReader(text)))
			require.NoError(tb, os.Chtimes(name, r.Time, r.Time))
			text = text[:0]
		}
	}
}

func toRecordTime(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }

// An indexed search must return the same records as a full scan, even with clock skew between leaders.
func TestBlockIndexMissesNoRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		random := rand.New(rand.NewPCG(1, 2))
		pick := func(all ...string) string { return all[random.IntN(len(all))] }
		var all []audit.Record
		writeCompressedFiles(t, cfg, 10_000, 4_000, func(i int, r *audit.Record) {
			if i/700%5 == 3 { // a leader whose clock is a year off
				r.Time = r.Time.AddDate(-1, 0, 0)
			}
			if i/1000 == random.IntN(200) {
				r.Action = audit.AllActions()[random.IntN(len(audit.AllActions()))]
				r.Path, r.Principal, r.Actor = pick("/a", "/a/b", `/"ä/b`, "/ab"), pick("ci", `"`, "eve"), pick("", "alice", "ci")
			}
			all = append(all, *r)
		})
		l := mustOpen(t, cfg)
		defer l.Close()
		hits := 0
		for range 100 {
			q := audit.Query{
				PathPrefix: pick("/", "/a", "/a/b", `/"ä`, "/load/w7", "/nowhere"),
				ExactPath:  random.IntN(2) == 0, Principal: pick("", "", "ci", `"`, "alice", "loader"),
				Limit: audit.MaxPageSize,
			}
			if random.IntN(2) == 0 {
				q.Actions = []audit.Action{audit.AllActions()[random.IntN(len(audit.AllActions()))], audit.ActionLockBroken}
			}
			if random.IntN(2) == 0 {
				q.Since = time.Now().Add(-time.Duration(random.IntN(25)) * time.Hour)
			}
			if random.IntN(2) == 0 {
				q.BeforePosition = all[random.IntN(len(all))].Position
			}
			var want []uint64
			for i := len(all) - 1; i >= 0 && len(want) < q.Limit; i-- {
				if q.Matches(&all[i]) {
					want = append(want, all[i].Index)
				}
			}
			var got []uint64
			for more := true; more && len(got) < len(want); {
				found, err := l.Search(t.Context(), q)
				require.NoError(t, err)
				for _, h := range found.Hits {
					got = append(got, h.Index)
				}
				q.BeforePosition, more = found.NextPosition, found.HasMore()
			}
			require.Equal(t, want, got[:min(len(got), len(want))], "%+v", q)
			hits += len(want)
		}
		assert.Positive(t, hits)
	})
}

// BenchmarkSearchRareRecordAmongMillions measures a search for a single revocation in a day of routine traffic.
func BenchmarkSearchRareRecordAmongMillions(b *testing.B) {
	cfg := Config{Node: "n1", Epoch: 1, Directory: b.TempDir(), MaxTotalBytes: 256 << 20, Retention: 90 * 24 * time.Hour}
	const records = 3_000_000
	writeCompressedFiles(b, cfg, records, 80_000, func(i int, r *audit.Record) {
		if i == records/3 {
			original := *r
			*r = rareBrokenRecord
			r.Time, r.Position = original.Time, original.Position
		}
	})
	l := mustOpen(b, cfg)
	defer l.Close()
	for name, q := range map[string]audit.Query{
		"action":    {PathPrefix: "/", Actions: []audit.Action{audit.ActionLockBroken}},
		"path":      {PathPrefix: "/deploy"},
		"principal": {PathPrefix: "/", Principal: "alice"},
		"nothing":   {PathPrefix: "/nowhere"},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				q.Limit = 100
				found, err := l.Search(b.Context(), q)
				require.NoError(b, err)
				require.False(b, found.HasMore())
				if name != "nothing" {
					require.Len(b, found.Hits, 1)
				}
			}
		})
	}
}
