//go:build unix

package auditlog

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/replica"
)

func testConfig(t *testing.T) Config {
	t.Helper()
	return Config{Node: "n1", Epoch: 1, Directory: filepath.Join(t.TempDir(), "audit"), MaxTotalBytes: 2 << 20, Retention: 24 * time.Hour}
}

func mustOpen(tb testing.TB, cfg Config) *Log {
	tb.Helper()
	l, err := Open(cfg, slog.New(slog.DiscardHandler))
	require.NoError(tb, err)
	return l
}

func addNumberedRecords(l *Log, from, to int) {
	for i := from; i <= to; i++ {
		l.AddRecord(audit.Record{Action: audit.ActionMembersChanged, Reason: fmt.Sprint(i)})
	}
}

func searchNumberedRecords(t *testing.T, l *Log) (numbers []string, missing []audit.GapSpan) {
	t.Helper()
	q := audit.Query{PathPrefix: "/", Limit: audit.MaxPageSize}
	for {
		page, err := l.Search(t.Context(), q)
		require.NoError(t, err)
		for _, h := range page.Hits {
			numbers = append(numbers, h.Reason)
		}
		missing = append(missing, page.Gaps...)
		q.BeforePosition = page.NextPosition
		if !page.HasMore() {
			slices.Reverse(numbers)
			return numbers, missing
		}
	}
}

func waitForRecord(t *testing.T, l *Log, number string) {
	t.Helper()
	require.Eventually(t, func() bool {
		page, err := l.Search(t.Context(), audit.Query{PathPrefix: "/", Limit: 1})
		return err == nil && len(page.Hits) == 1 && page.Hits[0].Reason == number
	}, 10*time.Second, 20*time.Millisecond)
}

func numberStrings(from, to int) (all []string) {
	for i := from; i <= to; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

func TestRecordsSurviveARestart(t *testing.T) {
	cfg := testConfig(t)
	for i := range 3 {
		l := mustOpen(t, cfg)
		addNumberedRecords(l, 10*i, 10*i+9)
		require.NoError(t, l.Close())
	}
	l := mustOpen(t, cfg)
	defer l.Close()
	all, _ := searchNumberedRecords(t, l)
	assert.Equal(t, numberStrings(0, 29), all)
	for _, name := range []string{"", activeFileName, positionFileName} {
		info, err := os.Stat(joinPath(cfg.Directory, name))
		require.NoError(t, err)
		assert.Zero(t, info.Mode().Perm()&0o077, "%s: others can read it", name)
	}
}

func TestCrashLosesOnlyPartialLine(t *testing.T) {
	cfg := testConfig(t)
	l := mustOpen(t, cfg)
	addNumberedRecords(l, 0, 4)
	require.NoError(t, l.Close())
	file := joinPath(cfg.Directory, activeFileName)
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text[:len(text)-20], 0o600))
	l = mustOpen(t, cfg)
	addNumberedRecords(l, 5, 6)
	require.NoError(t, l.Close())
	l = mustOpen(t, cfg)
	defer l.Close()
	all, _ := searchNumberedRecords(t, l)
	assert.Equal(t, []string{"0", "1", "2", "3", "5", "6"}, all)
}

func TestOldFilesAreCompressedAndExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.Retention = 72 * time.Hour
		require.NoError(t, os.Mkdir(cfg.Directory, 0o700))
		f, err := openFileStore(cfg, make(chan struct{}))
		require.NoError(t, err)
		defer f.close()
		for range 10 {
			require.NoError(t, f.prepareActiveFile())
			require.NoError(t, f.appendLines(audit.AppendLine(nil, &audit.Record{Time: time.Now(), Action: audit.ActionGranted})))
			time.Sleep(25 * time.Hour)
		}
		f.startMaintenance()
		f.maintenanceWG.Wait()
		var names []string
		old, err := f.listRotatedFiles()
		require.NoError(t, err)
		for _, o := range old {
			names = append(names, o.name)
		}
		assert.Equal(t, []string{"audit.000008.log.gz", "audit.000009.log.gz"}, names)
	})
}

func TestFileWithoutSummaryIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		l := mustOpen(t, cfg)
		addNumberedRecords(l, 0, 299)
		require.NoError(t, l.Close())
		text, err := os.ReadFile(joinPath(cfg.Directory, activeFileName))
		require.NoError(t, err)
		lines := bytes.SplitAfter(text, []byte("\n"))
		var old bytes.Buffer
		z := gzip.NewWriter(&old)
		_, err = z.Write(bytes.Join(lines[:100], nil))
		require.NoError(t, errors.Join(err, z.Close()))
		require.NoError(t, os.WriteFile(joinPath(cfg.Directory, "audit.000007.log.gz"), old.Bytes(), 0o600))
		require.NoError(t, os.WriteFile(joinPath(cfg.Directory, "audit.000008.log"), bytes.Join(lines[100:200], nil), 0o600))
		require.NoError(t, os.WriteFile(joinPath(cfg.Directory, activeFileName), bytes.Join(lines[200:], nil), 0o600))

		var logged bytes.Buffer
		l, err = Open(cfg, slog.New(slog.NewTextHandler(&logged, nil)))
		require.NoError(t, err)
		defer l.Close()
		assert.Regexp(t, `^.*unsupported format.*audit.000007.log.gz\n$`, logged.String())
		all, _ := searchNumberedRecords(t, l)
		assert.Equal(t, numberStrings(0, 299), all)
	})
}

// A crash can leave behind files that have already been replaced. Their records must not be returned twice.
func TestReplacedFilesAreIgnoredAfterCrash(t *testing.T) {
	cfg := testConfig(t)
	l := mustOpen(t, cfg)
	defer l.Close()
	for _, name := range []string{
		"audit.000001-000003.log.gz", "audit.000001.log.gz", "audit.000003.log.gz", "audit.000004.log", "audit.000004.log.gz",
	} {
		require.NoError(t, os.WriteFile(joinPath(cfg.Directory, name), nil, 0o600))
	}
	old, err := l.store.listRotatedFiles()
	require.NoError(t, err)
	var names []string
	for _, o := range old {
		names = append(names, o.name)
	}
	assert.Equal(t, []string{"audit.000001-000003.log.gz", "audit.000004.log.gz"}, names)
}

type logCapture chan string

func (c logCapture) Write(p []byte) (int, error) {
	c <- string(p)
	return len(p), nil
}

// A temporarily unwritable disk must leave a visible gap without affecting the server.
func TestWriteFailureLeavesGap(t *testing.T) {
	cfg := testConfig(t)
	logs := make(logCapture, 9)
	l, err := Open(cfg, slog.New(slog.NewTextHandler(logs, nil)))
	require.NoError(t, err)
	addNumberedRecords(l, 0, 1)
	waitForRecord(t, l, "1")

	away := cfg.Directory + " is away"
	require.NoError(t, os.Rename(cfg.Directory, away))
	addNumberedRecords(l, 2, 4)
	assert.Contains(t, <-logs, "locking is not affected")
	require.NoError(t, os.Rename(away, cfg.Directory))
	addNumberedRecords(l, 5, 5)
	require.NoError(t, l.Close())

	l = mustOpen(t, cfg)
	defer l.Close()
	all, missing := searchNumberedRecords(t, l)
	assert.Equal(t, []string{"0", "1", "5"}, all)
	require.Len(t, missing, 2, "before the log began, and the gap")
	text, err := os.ReadFile(joinPath(cfg.Directory, activeFileName))
	require.NoError(t, err)
	assert.Contains(t, string(text), `"lost_records":3`)
}

func TestLoggingStopsOnLowDiskSpace(t *testing.T) {
	cfg := testConfig(t)
	cfg.MinFreeBytes = 1 << 62
	logs := make(logCapture, 9)
	l, err := Open(cfg, slog.New(slog.NewTextHandler(logs, nil)))
	require.NoError(t, err)
	defer l.Close()
	addNumberedRecords(l, 0, 0)
	assert.Contains(t, <-logs, "nearly full")
	all, _ := searchNumberedRecords(t, l)
	assert.Empty(t, all)
}

// Logging must continue if an operator moves or deletes the active file, or logrotate replaces it.
func TestActiveFileIsRecreatedAfterMove(t *testing.T) {
	for name, created := range map[string]bool{"moved": false, "replaced": true} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t)
			l := mustOpen(t, cfg)
			defer l.Close()
			addNumberedRecords(l, 0, 0)
			waitForRecord(t, l, "0")
			file := joinPath(cfg.Directory, activeFileName)
			require.NoError(t, os.Rename(file, joinPath(cfg.Directory, "audit.log-20260301")))
			if created {
				require.NoError(t, os.WriteFile(file, nil, 0o600))
			}
			addNumberedRecords(l, 1, 1)
			waitForRecord(t, l, "1")
			all, _ := searchNumberedRecords(t, l)
			assert.Equal(t, []string{"1"}, all)
		})
	}
}

func TestPositionFileTracksAppliedEntries(t *testing.T) {
	cfg := testConfig(t)
	require.NoError(t, os.Mkdir(cfg.Directory, 0o700))
	known := []byte("1 4711\n")
	require.NoError(t, os.WriteFile(joinPath(cfg.Directory, positionFileName), known, 0o600))
	l := mustOpen(t, cfg)
	l.OnApply(engine.New(engine.DefaultConfig(1)), &replica.AppliedEntry{Entry: engine.Entry{Index: 4712}})
	require.Eventually(t, func() bool {
		info, err := os.Stat(joinPath(cfg.Directory, positionFileName))
		return err == nil && info.Size() > int64(len(known)) // the log rewrites the position with padded numbers
	}, 10*time.Second, 20*time.Millisecond, "the log does not note how far the node has got")
	assert.Equal(t, audit.Position{Epoch: 1, Index: 4712}, l.store.loadPosition())
	assert.EqualValues(t, 1, ReadLastEpoch(cfg.Directory))
	assert.Zero(t, ReadLastEpoch(t.TempDir()))
	require.NoError(t, l.Close())
	require.NoError(t, os.WriteFile(joinPath(cfg.Directory, positionFileName), []byte("garbage"), 0o600))
	l = mustOpen(t, cfg)
	defer l.Close()
	assert.Zero(t, l.store.loadPosition())
}

// Concurrent searches are limited because they use disk bandwidth. A search that times out in the
// queue must be distinguishable from a search with no results.
func TestConcurrentSearchesAreLimited(t *testing.T) {
	l := mustOpen(t, testConfig(t))
	defer l.Close()
	l.searchSem <- struct{}{} // simulate a long-running search
	type response struct {
		found audit.SearchResult
		err   error
	}
	responses := make(chan response, 2*maxPendingSearches)
	for range cap(responses) {
		go func() {
			found, err := l.Search(t.Context(), audit.Query{PathPrefix: "/", Limit: 1, Timeout: time.Second / 4})
			responses <- response{found, err}
		}()
	}
	rejected := 0
	for range cap(responses) {
		a := <-responses
		if a.err != nil {
			require.ErrorIs(t, a.err, errTooManySearches)
			rejected++
			continue
		}
		require.True(t, a.found.HasMore())
		require.Empty(t, a.found.Gaps)
	}
	require.GreaterOrEqual(t, rejected, maxPendingSearches, "these do not even wait")
	<-l.searchSem
	found, err := l.Search(t.Context(), audit.Query{PathPrefix: "/", Limit: 1})
	require.NoError(t, err)
	require.False(t, found.HasMore())
}

// Any client can trigger rejections, so dropping them must not raise the lost records warning.
func TestRateLimitedRejectionsNotCountedAsLost(t *testing.T) {
	l := mustOpen(t, testConfig(t))
	require.NoError(t, l.Close()) // stop the writer
	for range 1000 {
		l.AddRecord(audit.Record{Action: audit.ActionRejected, Principal: "mallory"})
		l.AddRecord(audit.Record{Action: audit.ActionConnectionRejected})
	}
	rateLimited := l.DroppedCount()
	require.NotZero(t, rateLimited)
	assert.Zero(t, l.LostRecords())

	addNumberedRecords(l, 0, audit.MaxPendingEvents)
	assert.NotZero(t, l.LostRecords())
	assert.Equal(t, l.DroppedCount()-rateLimited, l.LostRecords())
}
