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

// broken is the rare record that the searches look for.
var broken = audit.Record{
	Action: audit.Broken, Path: "/deploy", Principal: "ci", Client: "ci@build-7[4711] make", Actor: "alice", Reason: "the deployment is stuck",
}

// manyFiles writes a day's worth of compressed files. The callback can modify each routine record.
func manyFiles(tb testing.TB, cfg Config, records, perFile int, change func(i int, r *audit.Record)) {
	tb.Helper()
	require.NoError(tb, os.MkdirAll(cfg.Directory, 0o700))
	f, err := openFiles(cfg, nil)
	require.NoError(tb, err)
	defer f.close()
	f.sleep = func(time.Duration) error { return nil }
	begin := time.Now().Add(-24 * time.Hour)
	var text []byte
	for i := range records {
		r := audit.Record{
			Time: stamped(begin.Add(time.Duration(i) * 24 * time.Hour / time.Duration(records))), Action: audit.Granted,
			Path: fmt.Sprint("/load/w", i%97), Principal: "loader", Client: fmt.Sprintf("app@web%d[%d] worker", i%13, i%30_000),
			Session: uint64(i % 997), Mode: "exclusive", Token: uint64(i + 1), Position: audit.Position{Epoch: 1, Index: uint64(i + 1), Ordinal: 1},
		}
		if i%2 == 1 {
			r.Action = audit.Released
		}
		change(i, &r)
		text = audit.AppendLine(text, &r)
		if (i+1)%perFile == 0 || i == records-1 {
			name := join(cfg.Directory, fmt.Sprintf("audit.%06d.log.gz", (i+perFile)/perFile))
			require.NoError(tb, f.pack(name, bytes.NewReader(text)))
			require.NoError(tb, os.Chtimes(name, r.Time, r.Time))
			text = text[:0]
		}
	}
}

func stamped(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }

// An indexed search must return the same records as a full scan, even with clock skew between leaders.
func TestBlockIndexMissesNoRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config(t)
		random := rand.New(rand.NewPCG(1, 2))
		pick := func(all ...string) string { return all[random.IntN(len(all))] }
		var all []audit.Record
		manyFiles(t, cfg, 10_000, 4_000, func(i int, r *audit.Record) {
			if i/700%5 == 3 { // a leader whose clock is a year off
				r.Time = r.Time.AddDate(-1, 0, 0)
			}
			if i/1000 == random.IntN(200) {
				r.Action = audit.Actions()[random.IntN(len(audit.Actions()))]
				r.Path, r.Principal, r.Actor = pick("/a", "/a/b", `/"ä/b`, "/ab"), pick("ci", `"`, "eve"), pick("", "alice", "ci")
			}
			all = append(all, *r)
		})
		l := opened(t, cfg)
		defer l.Close()
		hits := 0
		for range 100 {
			q := audit.Query{
				Prefix: pick("/", "/a", "/a/b", `/"ä`, "/load/w7", "/nowhere"),
				Exact:  random.IntN(2) == 0, Principal: pick("", "", "ci", `"`, "alice", "loader"),
				Limit: audit.MaxPage,
			}
			if random.IntN(2) == 0 {
				q.Actions = []audit.Action{audit.Actions()[random.IntN(len(audit.Actions()))], audit.Broken}
			}
			if random.IntN(2) == 0 {
				q.Since = time.Now().Add(-time.Duration(random.IntN(25)) * time.Hour)
			}
			if random.IntN(2) == 0 {
				q.Before = all[random.IntN(len(all))].Position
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
				q.Before, more = found.Next, found.More()
			}
			require.Equal(t, want, got[:min(len(got), len(want))], "%+v", q)
			hits += len(want)
		}
		assert.Positive(t, hits)
	})
}

// BenchmarkRareRecordAmongMillions measures a search for a single revocation in a day of routine traffic.
func BenchmarkRareRecordAmongMillions(b *testing.B) {
	cfg := Config{Node: "n1", Epoch: 1, Directory: b.TempDir(), Total: 256 << 20, Keep: 90 * 24 * time.Hour}
	const records = 3_000_000
	manyFiles(b, cfg, records, 80_000, func(i int, r *audit.Record) {
		if i == records/3 {
			at := *r
			*r = broken
			r.Time, r.Position = at.Time, at.Position
		}
	})
	l := opened(b, cfg)
	defer l.Close()
	for name, q := range map[string]audit.Query{
		"action":    {Prefix: "/", Actions: []audit.Action{audit.Broken}},
		"path":      {Prefix: "/deploy"},
		"principal": {Prefix: "/", Principal: "alice"},
		"nothing":   {Prefix: "/nowhere"},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				q.Limit = 100
				found, err := l.Search(b.Context(), q)
				require.NoError(b, err)
				require.False(b, found.More())
				if name != "nothing" {
					require.Len(b, found.Hits, 1)
				}
			}
		})
	}
}
