//go:build unix

package auditlog

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/audit"
)

// withCurrentFile opens a log whose active file contains grants for many different locks.
func withCurrentFile(tb testing.TB, records int) *Log {
	tb.Helper()
	cfg := Config{Node: "n1", Epoch: 1, Directory: tb.TempDir(), Total: 1 << 30, Keep: time.Hour}
	var text []byte
	for i := range uint64(records) {
		text = audit.AppendLine(text, &audit.Record{
			Time: stamped(time.Now()), Action: audit.Granted, Path: fmt.Sprint("/load/", i), Principal: "loader", Client: "app@web[1] worker",
			Session: 1, Mode: "exclusive", Token: i + 1, Position: audit.Position{Epoch: 1, Index: i/50 + 1, Ordinal: uint32(i%50 + 1)},
		})
	}
	require.NoError(tb, os.WriteFile(join(cfg.Directory, current), text, 0o600))
	l := opened(tb, cfg)
	tb.Cleanup(func() { l.Close() })
	return l
}

func TestCurrentFileIndexMissesNoRecords(t *testing.T) {
	const records = 8000 // several blocks
	l := withCurrentFile(t, records)
	q, next := audit.Query{Prefix: "/load", Limit: audit.MaxPage}, uint64(records)
	for more := true; more; {
		found, err := l.Search(t.Context(), q)
		require.NoError(t, err)
		for _, hit := range found.Hits {
			require.Equal(t, next, hit.Token)
			next--
		}
		q.Before, more = found.Next, found.More()
	}
	require.Zero(t, next)
}

func findOne(tb testing.TB, l *Log, path string) {
	tb.Helper()
	found, err := l.Search(tb.Context(), audit.Query{Prefix: path, Exact: true, Limit: 100})
	require.NoError(tb, err)
	require.Len(tb, found.Hits, 1, path)
}

func TestSecondSearchSkipsMostOfTheCurrentFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time keeps searches from timing out
		l := withCurrentFile(t, 20_000)
		for i := 0; i < 20_000; i += 999 {
			findOne(t, l, fmt.Sprint("/load/", i))
		}
		parts, done, err := l.files.parts(&audit.Query{Prefix: "/load/5000"})
		require.NoError(t, err)
		defer done()
		read := 0
		for text := range parts {
			read += len(text)
		}
		require.Less(t, read, 3*blockBytes)

		// Truncate the file and refill it with newer lines of the same length.
		name := join(l.cfg.Directory, current)
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		later := strings.NewReplacer("/load/", "/late/", `"epoch":1`, `"epoch":2`).Replace(string(text))
		require.NoError(t, os.WriteFile(name, []byte(later), 0o600))
		findOne(t, l, "/late/5000")
	})
}

func BenchmarkOneLockBehind100000Records(b *testing.B) {
	l := withCurrentFile(b, 100_001)
	for _, name := range []string{"first", "again"} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if name == "first" {
					clear(l.files.index)
				}
				findOne(b, l, "/load/0")
			}
		})
	}
}
