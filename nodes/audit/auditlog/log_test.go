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

func config(t *testing.T) Config {
	t.Helper()
	return Config{Node: "n1", Epoch: 1, Directory: filepath.Join(t.TempDir(), "audit"), Total: 2 << 20, Keep: 24 * time.Hour}
}

func opened(tb testing.TB, cfg Config) *Log {
	tb.Helper()
	l, err := Open(cfg, slog.New(slog.DiscardHandler))
	require.NoError(tb, err)
	return l
}

// note writes a range of numbered records to the log.
func note(l *Log, from, to int) {
	for i := from; i <= to; i++ {
		l.Note(audit.Record{Action: audit.MembersChanged, Reason: fmt.Sprint(i)})
	}
}

func found(t *testing.T, l *Log) (numbers []string, missing []audit.Span) {
	t.Helper()
	q := audit.Query{Prefix: "/", Limit: audit.MaxPage}
	for {
		page, err := l.Search(t.Context(), q)
		require.NoError(t, err)
		for _, h := range page.Hits {
			numbers = append(numbers, h.Reason)
		}
		missing = append(missing, page.Missing...)
		q.Before = page.Next
		if !page.More() {
			slices.Reverse(numbers)
			return numbers, missing
		}
	}
}

// written waits until the record with this number is in the log.
func written(t *testing.T, l *Log, number string) {
	t.Helper()
	require.Eventually(t, func() bool {
		page, err := l.Search(t.Context(), audit.Query{Prefix: "/", Limit: 1})
		return err == nil && len(page.Hits) == 1 && page.Hits[0].Reason == number
	}, 10*time.Second, 20*time.Millisecond)
}

func numbers(from, to int) (all []string) {
	for i := from; i <= to; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

func TestRecordsSurviveARestart(t *testing.T) {
	cfg := config(t)
	for i := range 3 {
		l := opened(t, cfg)
		note(l, 10*i, 10*i+9)
		require.NoError(t, l.Close())
	}
	l := opened(t, cfg)
	defer l.Close()
	all, _ := found(t, l)
	assert.Equal(t, numbers(0, 29), all)
	for _, name := range []string{"", current, positionFile} {
		info, err := os.Stat(join(cfg.Directory, name))
		require.NoError(t, err)
		assert.Zero(t, info.Mode().Perm()&0o077, "%s: others can read it", name)
	}
}

func TestCrashLosesOnlyPartialLine(t *testing.T) {
	cfg := config(t)
	l := opened(t, cfg)
	note(l, 0, 4)
	require.NoError(t, l.Close())
	file := join(cfg.Directory, current)
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text[:len(text)-20], 0o600))
	l = opened(t, cfg)
	note(l, 5, 6)
	require.NoError(t, l.Close())
	l = opened(t, cfg)
	defer l.Close()
	all, _ := found(t, l)
	assert.Equal(t, []string{"0", "1", "2", "3", "5", "6"}, all)
}

func TestOldFilesArePackedAndDeletedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config(t)
		cfg.Keep = 72 * time.Hour
		require.NoError(t, os.Mkdir(cfg.Directory, 0o700))
		f, err := openFiles(cfg, make(chan struct{}))
		require.NoError(t, err)
		defer f.close()
		for range 10 {
			require.NoError(t, f.ready())
			require.NoError(t, f.write(audit.AppendLine(nil, &audit.Record{Time: time.Now(), Action: audit.Granted})))
			time.Sleep(25 * time.Hour)
		}
		f.maintain()
		f.maintenance.Wait()
		var names []string
		old, err := f.rotated()
		require.NoError(t, err)
		for _, o := range old {
			names = append(names, o.name)
		}
		assert.Equal(t, []string{"audit.000008.log.gz", "audit.000009.log.gz"}, names)
	})
}

func TestFileWithoutSummaryIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config(t)
		l := opened(t, cfg)
		note(l, 0, 299)
		require.NoError(t, l.Close())
		text, err := os.ReadFile(join(cfg.Directory, current))
		require.NoError(t, err)
		lines := bytes.SplitAfter(text, []byte("\n"))
		var old bytes.Buffer
		z := gzip.NewWriter(&old)
		_, err = z.Write(bytes.Join(lines[:100], nil))
		require.NoError(t, errors.Join(err, z.Close()))
		require.NoError(t, os.WriteFile(join(cfg.Directory, "audit.000007.log.gz"), old.Bytes(), 0o600))
		require.NoError(t, os.WriteFile(join(cfg.Directory, "audit.000008.log"), bytes.Join(lines[100:200], nil), 0o600))
		require.NoError(t, os.WriteFile(join(cfg.Directory, current), bytes.Join(lines[200:], nil), 0o600))

		var logged bytes.Buffer
		l, err = Open(cfg, slog.New(slog.NewTextHandler(&logged, nil)))
		require.NoError(t, err)
		defer l.Close()
		assert.Regexp(t, `^.*unsupported format.*audit.000007.log.gz\n$`, logged.String())
		all, _ := found(t, l)
		assert.Equal(t, numbers(0, 299), all)
	})
}

// A crash can leave behind files that have already been replaced. Their records must not be returned twice.
func TestReplacedFilesDoNotCount(t *testing.T) {
	cfg := config(t)
	l := opened(t, cfg)
	defer l.Close()
	for _, name := range []string{
		"audit.000001-000003.log.gz", "audit.000001.log.gz", "audit.000003.log.gz", "audit.000004.log", "audit.000004.log.gz",
	} {
		require.NoError(t, os.WriteFile(join(cfg.Directory, name), nil, 0o600))
	}
	old, err := l.files.rotated()
	require.NoError(t, err)
	var names []string
	for _, o := range old {
		names = append(names, o.name)
	}
	assert.Equal(t, []string{"audit.000001-000003.log.gz", "audit.000004.log.gz"}, names)
}

// logCapture captures log output.
type logCapture chan string

func (h logCapture) Write(p []byte) (int, error) {
	h <- string(p)
	return len(p), nil
}

// A temporarily unwritable disk must leave a visible gap without affecting the server.
func TestWriteFailureLeavesGap(t *testing.T) {
	cfg := config(t)
	said := make(logCapture, 9)
	l, err := Open(cfg, slog.New(slog.NewTextHandler(said, nil)))
	require.NoError(t, err)
	note(l, 0, 1)
	written(t, l, "1")

	away := cfg.Directory + " is away"
	require.NoError(t, os.Rename(cfg.Directory, away))
	note(l, 2, 4)
	assert.Contains(t, <-said, "locking is not affected")
	require.NoError(t, os.Rename(away, cfg.Directory))
	note(l, 5, 5)
	require.NoError(t, l.Close())

	l = opened(t, cfg)
	defer l.Close()
	all, missing := found(t, l)
	assert.Equal(t, []string{"0", "1", "5"}, all)
	require.Len(t, missing, 2, "before the log began, and the gap")
	text, err := os.ReadFile(join(cfg.Directory, current))
	require.NoError(t, err)
	assert.Contains(t, string(text), `"lost_records":3`)
}

func TestLoggingStopsOnLowDiskSpace(t *testing.T) {
	cfg := config(t)
	cfg.MinFree = 1 << 62
	said := make(logCapture, 9)
	l, err := Open(cfg, slog.New(slog.NewTextHandler(said, nil)))
	require.NoError(t, err)
	defer l.Close()
	note(l, 0, 0)
	assert.Contains(t, <-said, "nearly full")
	all, _ := found(t, l)
	assert.Empty(t, all)
}

// Logging must continue if an operator moves or deletes the active file, or logrotate replaces it.
func TestFileMayBeMovedAway(t *testing.T) {
	for name, created := range map[string]bool{"moved": false, "replaced": true} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			l := opened(t, cfg)
			defer l.Close()
			note(l, 0, 0)
			written(t, l, "0")
			file := join(cfg.Directory, current)
			require.NoError(t, os.Rename(file, join(cfg.Directory, "audit.log-20260301")))
			if created {
				require.NoError(t, os.WriteFile(file, nil, 0o600))
			}
			note(l, 1, 1)
			written(t, l, "1")
			all, _ := found(t, l)
			assert.Equal(t, []string{"1"}, all)
		})
	}
}

func TestPositionTracksSeenEntries(t *testing.T) {
	cfg := config(t)
	require.NoError(t, os.Mkdir(cfg.Directory, 0o700))
	known := []byte("1 4711\n")
	require.NoError(t, os.WriteFile(join(cfg.Directory, positionFile), known, 0o600))
	l := opened(t, cfg)
	l.OnApply(engine.New(engine.DefaultConfig(1)), &replica.AppliedEntry{Entry: engine.Entry{Index: 4712}})
	require.Eventually(t, func() bool {
		info, err := os.Stat(join(cfg.Directory, positionFile))
		return err == nil && info.Size() > int64(len(known)) // the log rewrites the position with padded numbers
	}, 10*time.Second, 20*time.Millisecond, "the log does not note how far the node has got")
	assert.Equal(t, audit.Position{Epoch: 1, Index: 4712}, l.files.through())
	assert.EqualValues(t, 1, LastEpoch(cfg.Directory))
	assert.Zero(t, LastEpoch(t.TempDir()))
	require.NoError(t, l.Close())
	require.NoError(t, os.WriteFile(join(cfg.Directory, positionFile), []byte("garbage"), 0o600))
	l = opened(t, cfg)
	defer l.Close()
	assert.Zero(t, l.files.through())
}

// Concurrent searches are limited because they use disk bandwidth. A search that times out in the
// queue must be distinguishable from a search with no results.
func TestSearchesAreLimited(t *testing.T) {
	l := opened(t, config(t))
	defer l.Close()
	l.searching <- struct{}{} // simulate a long-running search
	type response struct {
		found audit.Found
		err   error
	}
	responses := make(chan response, 2*maxSearches)
	for range cap(responses) {
		go func() {
			found, err := l.Search(t.Context(), audit.Query{Prefix: "/", Limit: 1, Timeout: time.Second / 4})
			responses <- response{found, err}
		}()
	}
	rejected := 0
	for range cap(responses) {
		a := <-responses
		if a.err != nil {
			require.ErrorIs(t, a.err, errBusy)
			rejected++
			continue
		}
		require.True(t, a.found.More())
		require.Empty(t, a.found.Missing)
	}
	require.GreaterOrEqual(t, rejected, maxSearches, "these do not even wait")
	<-l.searching
	found, err := l.Search(t.Context(), audit.Query{Prefix: "/", Limit: 1})
	require.NoError(t, err)
	require.False(t, found.More())
}

// Any client can trigger rejections, so dropping them must not raise the lost records warning.
func TestSampledRejectionsNotLost(t *testing.T) {
	l := opened(t, config(t))
	require.NoError(t, l.Close()) // stop the writer
	for range 1000 {
		l.Note(audit.Record{Action: audit.Rejected, Principal: "mallory"})
		l.Note(audit.Record{Action: audit.ConnectionRejected})
	}
	thinned := l.Dropped()
	require.NotZero(t, thinned)
	assert.Zero(t, l.Lost())

	note(l, 0, audit.MaxPending)
	assert.NotZero(t, l.Lost())
	assert.Equal(t, l.Dropped()-thinned, l.Lost())
}
