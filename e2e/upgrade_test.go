//go:build unix

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// ttl is long enough to survive several node restarts on a busy machine.
const ttl = 30 * time.Second

// trailing is the number of log entries that nodes keep before a snapshot. A node that has missed more gets a
// snapshot from the leader.
const trailing = 32

// snapshotEntries is the snapshot threshold set by snapshotsOften.
const snapshotEntries = 64

var snapshotsOften = []string{
	"--raft-snapshot-threshold", fmt.Sprint(snapshotEntries), "--raft-snapshot-interval", "1s", "--raft-trailing-logs", fmt.Sprint(trailing),
}

// upgrade is a cluster undergoing a rolling restart under load.
type upgrade struct {
	*harness.Cluster
	// holders are processes that must keep their locks throughout the upgrade. watches are processes
	// that print every value written.
	holders, watches []*harness.Process
	written          []string
}

// Follow the rolling upgrade procedure in docs/operate/upgrades.md, using this build as both versions.
// Each node catches up from a snapshot, and clients must keep their locks throughout.
func TestUpgradeUnderLoad(t *testing.T) {
	testenv.SkipIfShort(t, "runs a long load")
	u := &upgrade{Cluster: harness.StartCluster(t, harness.Options{Serve: snapshotsOften})}
	stop := u.load(t)
	waiters := u.hold(t)
	u.watches = append(u.watches, u.CLI(t, "watch", "/upgrade/values", "-o", "json"))
	code, out := u.Run(t, "lock", "/upgrade/persistent", "--persistent", "--ttl", ttl.String(), "--", "false")
	require.Equal(t, 1, code, out)
	u.use(t, "before")

	leader := u.WaitLeader(t)
	for _, n := range append(u.Followers(leader), leader) {
		u.restart(t, n)
		u.use(t, "restarted-"+n.Name)
	}

	code, out = u.Run(t, "acl", "allow", "operator", "/", "admin")
	require.Zero(t, code, out)
	u.use(t, "permissions")
	code, out = u.Run(t, "release", "/upgrade/persistent", "--force", "--reason", "the job is repaired")
	require.Zero(t, code, out)
	stop()
	u.checkWatches(t)
	for i, holder := range u.holders {
		token := holder.Line(t, "token ")
		holder.Signal(t, syscall.SIGTERM)
		next := waiters[i].Line(t, "token ")
		assert.Less(t, number(t, token), number(t, next))
	}
}

// hold lets two clients each hold a lock until the end of the test, while another client waits for it.
func (u *upgrade) hold(t *testing.T) (waiters []*harness.Process) {
	t.Helper()
	const say = `trap "exit 0" TERM; echo "token $LOCKSTEP_TOKEN"; while :; do sleep 0.1; done`
	for _, path := range []string{"/upgrade/held/1", "/upgrade/held/2"} {
		holder := u.CLI(t, "lock", path, "--ttl", ttl.String(), "--", "sh", "-c", say)
		holder.Line(t, "token ")
		waiter := u.CLI(t, "lock", path, "--ttl", ttl.String(), "--", "sh", "-c", say)
		waiter.Line(t, "lockstep: waiting for "+path)
		u.holders, waiters = append(u.holders, holder), append(waiters, waiter)
	}
	return waiters
}

// use writes a value through each node and reads it back there.
func (u *upgrade) use(t *testing.T, stage string) {
	t.Helper()
	for _, n := range u.Nodes {
		path := fmt.Sprintf("/upgrade/values/%s-%s", stage, n.Name)
		code, out := u.Run(t, "set", path, stage, "--endpoints", n.Address)
		require.Zero(t, code, out)
		code, out = u.Run(t, "get", path, "--endpoints", n.Address)
		require.Zero(t, code, out)
		assert.Equal(t, stage, out)
		u.written = append(u.written, path)
	}
	for _, holder := range u.holders {
		require.False(t, holder.Ended(), "a client lost its lock: %s", holder.Output())
	}
	t.Logf("%s: %s leads", stage, u.WaitLeader(t).Name)
}

// restart stops a node, and starts it again once it needs a snapshot to catch up.
func (u *upgrade) restart(t *testing.T, n *harness.Node) {
	t.Helper()
	u.stop(t, n)
	missed := u.newestSnapshot(t, n)
	harness.Eventually(t, "a snapshot of the leader", func() bool {
		leader := u.Leader()
		return leader != nil && u.newestSnapshot(t, leader) > missed+snapshotEntries+2*trailing
	})
	n.Start(t)
	u.settle(t)
}

func (u *upgrade) stop(t *testing.T, n *harness.Node) {
	t.Helper()
	n.Process.Signal(t, syscall.SIGTERM)
	require.Zero(t, n.Process.Wait(t), n.Process.Output())
}

// settle waits for the cluster to recover, as described in docs/operate/upgrades.md.
func (u *upgrade) settle(t *testing.T) {
	t.Helper()
	code, out := u.Run(t, "status", "--wait", "1m")
	require.Zero(t, code, out)
}

// newestSnapshot returns the index of a node's latest snapshot. Snapshots are named INDEX-TERM.snapshot.
func (u *upgrade) newestSnapshot(t *testing.T, n *harness.Node) (newest uint64) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(u.Data, n.Name, "data", "snapshots", "*.snapshot"))
	require.NoError(t, err)
	for _, file := range files {
		index, _, _ := strings.Cut(filepath.Base(file), "-")
		newest = max(newest, number(t, index))
	}
	return newest
}

func number(t *testing.T, text string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err)
	return n
}

// critical is a critical section that logs the client's name and token, and fails if two clients overlap.
const critical = `mkdir "$ROOM/inside" && echo "$LOCKSTEP_TOKEN $NAME" >>"$ROOM/log" && sleep 0.02 && rmdir "$ROOM/inside"`

// load starts clients that acquire and release locks. The returned function stops them and checks that
// every acquire succeeded, no holders overlapped, no locks were lost, and tokens increased.
func (u *upgrade) load(t *testing.T) (stop func()) {
	t.Helper()
	room := t.TempDir()
	var loops []*harness.Process
	for _, name := range []string{"a", "b"} {
		loops = append(loops, harness.Start(t, harness.Command{
			Path: "/bin/sh",
			Args: []string{"-c", `until [ -e "$ROOM/over" ]; do "$PROGRAM" lock /upgrade/room --ttl "$TTL" -- sh -c "$CRITICAL" || exit 1; done`},
			Env: []string{
				"LOCKSTEP_DATA=" + u.Data, "ROOM=" + room, "CRITICAL=" + critical,
				"PROGRAM=" + harness.Binary(t, "lockstep"), "NAME=" + name, "TTL=" + ttl.String(),
			},
		}))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	var over atomic.Bool
	var lost atomic.Int32
	var validities harness.Validities
	var workers sync.WaitGroup
	for i := range 4 {
		cl := u.Client(t, client.WithRequestTimeout(0))
		session, err := cl.NewSession(ctx, client.WithTTL(ttl))
		require.NoError(t, err)
		w := worker{
			name: fmt.Sprint(i), client: cl, path: fmt.Sprint("/upgrade/workers/", i%2), validities: &validities, lost: &lost, session: session,
		}
		workers.Go(func() {
			for !over.Load() && ctx.Err() == nil {
				if err := w.round(ctx); err != nil && ctx.Err() == nil {
					assert.NoError(t, err)
					return
				}
			}
		})
	}
	t.Cleanup(func() { // if the test has failed
		cancel()
		workers.Wait()
	})
	return func() {
		over.Store(true)
		workers.Wait()
		assert.Zero(t, lost.Load(), "locks lost")
		require.NoError(t, validities.Check())
		require.NoError(t, os.WriteFile(filepath.Join(room, "over"), nil, 0o600))
		for _, loop := range loops {
			require.Zero(t, loop.Wait(t), loop.Output())
		}
		log, err := os.ReadFile(filepath.Join(room, "log"))
		require.NoError(t, err)
		entries := map[string]int{}
		var last uint64
		for line := range strings.Lines(string(log)) {
			token, name, _ := strings.Cut(strings.TrimSpace(line), " ")
			entries[name]++
			require.Greater(t, number(t, token), last, "a token did not rise")
			last = number(t, token)
		}
		assert.Greater(t, min(entries["a"], entries["b"]), 10, entries)
		t.Logf("%d grants in Go, and with the command lines %v", len(validities.All()), entries)
	}
}

// checkWatches checks that each watch has printed each value once, in order.
func (u *upgrade) checkWatches(t *testing.T) {
	t.Helper()
	for _, watch := range u.watches {
		var seen []string
		harness.Eventually(t, "the last value to be seen", func() bool {
			seen = nil
			for _, line := range watch.Lines() {
				var event struct{ Path, Kind string }
				if json.Unmarshal([]byte(line), &event) == nil && event.Kind == "value set" {
					seen = append(seen, event.Path)
				}
			}
			return slices.Contains(seen, u.written[len(u.written)-1])
		})
		assert.Equal(t, u.written, seen)
	}
}
