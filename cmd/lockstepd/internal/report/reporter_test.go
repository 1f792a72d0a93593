package report

import (
	"archive/zip"
	"bytes"
	"context"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
)

func newFolder(t *testing.T) Folder {
	return Folder{Path: filepath.Join(t.TempDir(), "reports"), Free: func() (uint64, error) { return 1 << 40, nil }}
}

// start runs a Reporter until stop is called.
func start(t *testing.T, node *nodes.Node, m *metrics.Metrics, folder Folder) (r *Reporter, stop func()) {
	m.Attach(metrics.Deps{
		Stats: node.Stats, Ready: node.Ready, Lag: node.Lag, Blocked: node.Blocked, DiskFree: folder.Free,
		RefusedCertificates: func() uint64 { return 0 }, Certificates: func() []metrics.Certificate { return nil },
	})
	log := new(Log)
	r, err := New(Deps{Node: node, Samples: m.Samples, Log: log, Logger: slog.New(slog.NewTextHandler(log, nil)), Folder: folder})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		r.Run(ctx)
		close(done)
	}()
	return r, func() { cancel(); <-done }
}

func fileIn(t *testing.T, report []byte, name string) string {
	archive, err := zip.NewReader(bytes.NewReader(report), int64(len(report)))
	require.NoError(t, err)
	contents, err := fs.ReadFile(archive, name)
	require.NoError(t, err)
	return string(contents)
}

func TestNodeSavesAReportWhenItsAlertBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, folder, store := metrics.New(), newFolder(t), memstore.New()
		c := clienttest.Start(t, nodestest.Config{
			Nodes: 1, Observer: func(string) nodes.Observer { return m },
			Stores: func(string) raftwire.Stores {
				return raftwire.Stores{Log: m.Log(store), Stable: store, Snapshots: store}
			},
		})
		r, stop := start(t, c.Node("n1"), m, folder)
		defer stop()
		holder, waiter := c.Session(t), c.Session(t)
		block := func(d time.Duration) {
			grant, err := holder.Lock("/deploy").Acquire(t.Context())
			require.NoError(t, err)
			_, err = waiter.Lock("/deploy", client.WithWait(d)).Acquire(t.Context())
			require.ErrorIs(t, err, client.ErrTimeout)
			require.NoError(t, grant.Release(t.Context()))
		}
		block(11 * time.Minute)
		require.Empty(t, folder.list())
		block(13 * time.Minute)
		block(13 * time.Minute)
		require.Len(t, folder.list(), 1, "one report an hour")

		var asked bytes.Buffer
		require.NoError(t, r.Write(&asked))
		assert.Contains(t, fileIn(t, asked.Bytes(), "log.txt"), "saved a report")
		saved := []byte(fileIn(t, asked.Bytes(), "saved/"+folder.list()[0].name))
		assert.Contains(t, fileIn(t, saved, "about.txt"), "Cause: LockstepLockStuck\n")
		assert.Regexp(t, `"/deploy".*"sessions"`, fileIn(t, saved, "blocked.json"))
		assert.Regexp(t, `GRANTED.*/deploy`, fileIn(t, saved, "events-routine.jsonl"))
		assert.Contains(t, fileIn(t, saved, "events-notable.jsonl"), "WAIT_TIMED_OUT")

		time.Sleep(40 * time.Minute)
		block(13 * time.Minute)
		assert.Len(t, folder.list(), 2)
	})
}

func TestNodeWithoutAQuorumSavesOneReportDespiteRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, folder := nodestest.Start(t, nodestest.Config{}), newFolder(t)
		defer c.Stop()
		c.Leader()
		c.Crash("n2")
		c.Crash("n3")
		for range 2 {
			c.Crash("n1")
			c.Restart("n1")
			_, stop := start(t, c.Node("n1"), metrics.New(), folder)
			time.Sleep(3 * time.Minute)
			stop()
			require.Len(t, folder.list(), 1)
		}
		for name, report := range folder.all() {
			assert.Contains(t, name, "LockstepNodeNotReady")
			assert.Contains(t, fileIn(t, report, "metrics.txt"), "\nlockstep_ready 0\n")
		}
	})
}

func TestFolderIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := newFolder(t)
		save := func(times, size int) {
			for range times {
				time.Sleep(time.Second)
				_, err := folder.save("A", make([]byte, size))
				require.NoError(t, err)
			}
		}
		save(2*maxSaved, 1)
		assert.Len(t, maps.Collect(folder.all()), maxSaved)
		notes := filepath.Join(folder.Path, "0-notes.zip")
		require.NoError(t, os.WriteFile(notes, nil, 0o600))
		save(2, maxSavedBytes/2+1)
		assert.Len(t, folder.list(), 1)
		assert.FileExists(t, notes)

		folder.MinFree = 1 << 40
		_, err := folder.save("B", []byte("x"))
		require.ErrorContains(t, err, "the disk has only")
		assert.False(t, folder.hasRecent("B"))
	})
}

func TestPartMayHangPanicOrNeverEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := part{write: func(*output) { <-t.Context().Done() }}
		assert.Contains(t, string(hangs.collect(nil)), "hangs")
		assert.Contains(t, string(hangs.collect(nil)), "since an earlier report")
		panics := part{write: func(*output) { panic("broken") }}
		assert.Contains(t, string(panics.collect(nil)), "panic: broken")
		endless := part{write: func(out *output) {
			for room := true; room; {
				room = out.text(strings.Repeat("x", 1000))
			}
		}}
		assert.InDelta(t, maxPart, len(endless.collect(nil)), 1000)
	})
}

func TestRoutineEventsDisplaceNoOthers(t *testing.T) {
	var e events
	all := []engine.Event{{Kind: engine.EventSessionExpired}}
	for token := range engine.Token(maxEvents + 5) {
		all = append(all, engine.Event{Kind: engine.EventGranted, Token: token})
	}
	e.Applied(nil, &replica.Applied{Outcome: engine.Outcome{Events: all}})
	assert.Len(t, e.of(&e.notable), 1)
	assert.Equal(t, maxEvents, len(e.of(&e.routine)))
	assert.EqualValues(t, 5, e.of(&e.routine)[0].value.Token)
}
