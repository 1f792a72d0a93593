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

func openWithActiveFile(tb testing.TB, records int) *Log {
	tb.Helper()
	cfg := Config{Node: "n1", Epoch: 1, Directory: tb.TempDir(), MaxTotalBytes: 1 << 30, Retention: time.Hour}
	var text []byte
	for i := range uint64(records) {
		text = audit.AppendLine(text, &audit.Record{
			Time: toRecordTime(time.Now()), Action: audit.ActionGranted, Path: fmt.Sprint("/load/", i), Principal: "loader",
			Client:  "app@web[1] worker",
			Session: 1, Mode: "exclusive", Token: i + 1, Position: audit.Position{Epoch: 1, Index: i/50 + 1, Ordinal: uint32(i%50 + 1)},
		})
	}
	require.NoError(tb, os.WriteFile(joinPath(cfg.Directory, activeFileName), text, 0o600))
	l := mustOpen(tb, cfg)
	tb.Cleanup(func() { l.Close() })
	return l
}

func TestActiveFileIndexMissesNoRecords(t *testing.T) {
	const records = 8000 // several blocks
	l := openWithActiveFile(t, records)
	q, next := audit.Query{PathPrefix: "/load", Limit: audit.MaxPageSize}, uint64(records)
	for more := true; more; {
		found, err := l.Search(t.Context(), q)
		require.NoError(t, err)
		for _, hit := range found.Hits {
			require.Equal(t, next, hit.Token)
			next--
		}
		q.BeforePosition, more = found.NextPosition, found.HasMore()
	}
	require.Zero(t, next)
}

func requireSingleHit(tb testing.TB, l *Log, path string) {
	tb.Helper()
	found, err := l.Search(tb.Context(), audit.Query{PathPrefix: path, ExactPath: true, Limit: 100})
	require.NoError(tb, err)
	require.Len(tb, found.Hits, 1, path)
}

func TestRepeatSearchUsesActiveFileIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time keeps searches from timing out
		l := openWithActiveFile(t, 20_000)
		for i := 0; i < 20_000; i += 999 {
			requireSingleHit(t, l, fmt.Sprint("/load/", i))
		}
		chunks, done, err := l.store.candidateChunks(&audit.Query{PathPrefix: "/load/5000"})
		require.NoError(t, err)
		defer done()
		read := 0
		for text := range chunks {
			read += len(text)
		}
		require.Less(t, read, 3*maxBlockBytes)

		// Truncate the file and refill it with newer lines of the same length.
		name := joinPath(l.cfg.Directory, activeFileName)
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		later := strings.NewReplacer("/load/", "/late/", `"epoch":1`, `"epoch":2`).Replace(string(text))
		require.NoError(t, os.WriteFile(name, []byte(later), 0o600))
		requireSingleHit(t, l, "/late/5000")
	})
}

func BenchmarkSearchOldestOf100000Records(b *testing.B) {
	l := openWithActiveFile(b, 100_001)
	for _, name := range []string{"first", "again"} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if name == "first" {
					clear(l.store.uncompressedBlockIndex)
				}
				requireSingleHit(b, l, "/load/0")
			}
		})
	}
}
