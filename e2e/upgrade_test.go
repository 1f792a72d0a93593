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

// upgradeSessionTTL is long enough to survive several node restarts on a busy machine.
const upgradeSessionTTL = 30 * time.Second

// raftTrailingLogs is the number of log entries that nodes keep before a snapshot. A node that has
// missed more gets a snapshot from the leader.
const raftTrailingLogs = 32

const raftSnapshotThreshold = 64

var frequentSnapshotFlags = []string{
	"--raft-snapshot-threshold", fmt.Sprint(raftSnapshotThreshold), "--raft-snapshot-interval",
	"1s", "--raft-trailing-logs", fmt.Sprint(raftTrailingLogs),
}

// rollingUpgrade is a cluster undergoing a rolling restart under load.
type rollingUpgrade struct {
	*harness.Cluster
	// holders must keep their locks throughout the upgrade. watchers print every value written.
	holders, watchers []*harness.Process
	writtenPaths      []string
}

// Follow the rolling upgrade procedure in docs/operate/upgrades.md, using this build as both versions.
// Each node catches up from a snapshot, and clients must keep their locks throughout.
func TestUpgradeUnderLoad(t *testing.T) {
	testenv.SkipIfShort(t, "runs a long load")
	u := &rollingUpgrade{Cluster: harness.StartCluster(t, harness.Options{ServeArgs: frequentSnapshotFlags})}
	stop := u.startLoad(t)
	waiters := u.startHoldersAndWaiters(t)
	u.watchers = append(u.watchers, u.StartCLI(t, "watch", "/upgrade/values", "-o", "json"))
	code, out := u.RunCLI(t, "lock", "/upgrade/persistent", "--persistent", "--ttl", upgradeSessionTTL.String(), "--", "false")
	require.Equal(t, 1, code, out)
	u.writeAndReadOnEachNode(t, "before")

	leader := u.WaitLeader(t)
	for _, n := range append(u.Followers(leader), leader) {
		u.restartNode(t, n)
		u.writeAndReadOnEachNode(t, "restarted-"+n.Name)
	}

	code, out = u.RunCLI(t, "acl", "allow", "operator", "/", "admin")
	require.Zero(t, code, out)
	u.writeAndReadOnEachNode(t, "permissions")
	code, out = u.RunCLI(t, "release", "/upgrade/persistent", "--force", "--reason", "the job is repaired")
	require.Zero(t, code, out)
	stop()
	u.checkWatches(t)
	for i, holder := range u.holders {
		token := holder.WaitLineWithPrefix(t, "token ")
		holder.Signal(t, syscall.SIGTERM)
		next := waiters[i].WaitLineWithPrefix(t, "token ")
		assert.Less(t, mustParseUint(t, token), mustParseUint(t, next))
	}
}

// startHoldersAndWaiters lets two clients each hold a lock until the end of the test, while another
// client waits for it.
func (u *rollingUpgrade) startHoldersAndWaiters(t *testing.T) (waiters []*harness.Process) {
	t.Helper()
	const script = `trap "exit 0" TERM; echo "token $LOCKSTEP_TOKEN"; while :; do sleep 0.1; done`
	for _, path := range []string{"/upgrade/held/1", "/upgrade/held/2"} {
		holder := u.StartCLI(t, "lock", path, "--ttl", upgradeSessionTTL.String(), "--", "sh", "-c", script)
		holder.WaitLineWithPrefix(t, "token ")
		waiter := u.StartCLI(t, "lock", path, "--ttl", upgradeSessionTTL.String(), "--", "sh", "-c", script)
		waiter.WaitLineWithPrefix(t, "lockstep: waiting for "+path)
		u.holders, waiters = append(u.holders, holder), append(waiters, waiter)
	}
	return waiters
}

func (u *rollingUpgrade) writeAndReadOnEachNode(t *testing.T, stage string) {
	t.Helper()
	for _, n := range u.Nodes {
		path := fmt.Sprintf("/upgrade/values/%s-%s", stage, n.Name)
		code, out := u.RunCLI(t, "set", path, stage, "--endpoints", n.Address)
		require.Zero(t, code, out)
		code, out = u.RunCLI(t, "get", path, "--endpoints", n.Address)
		require.Zero(t, code, out)
		assert.Equal(t, stage, out)
		u.writtenPaths = append(u.writtenPaths, path)
	}
	for _, holder := range u.holders {
		require.False(t, holder.Exited(), "a client lost its lock: %s", holder.Output())
	}
	t.Logf("%s: %s leads", stage, u.WaitLeader(t).Name)
}

// restartNode stops a node, and starts it again once it needs a snapshot to catch up.
func (u *rollingUpgrade) restartNode(t *testing.T, n *harness.Node) {
	t.Helper()
	u.stopNode(t, n)
	missed := u.latestSnapshotIndex(t, n)
	harness.Eventually(t, "a snapshot of the leader", func() bool {
		leader := u.Leader()
		return leader != nil && u.latestSnapshotIndex(t, leader) > missed+raftSnapshotThreshold+2*raftTrailingLogs
	})
	n.Start(t)
	u.waitHealthy(t)
}

func (u *rollingUpgrade) stopNode(t *testing.T, n *harness.Node) {
	t.Helper()
	n.Process.Signal(t, syscall.SIGTERM)
	require.Zero(t, n.Process.Wait(t), n.Process.Output())
}

// waitHealthy waits for the cluster to recover, as described in docs/operate/upgrades.md.
func (u *rollingUpgrade) waitHealthy(t *testing.T) {
	t.Helper()
	code, out := u.RunCLI(t, "status", "--wait", "1m")
	require.Zero(t, code, out)
}

// latestSnapshotIndex returns the index of a node's latest snapshot. Snapshots are named INDEX-TERM.snapshot.
func (u *rollingUpgrade) latestSnapshotIndex(t *testing.T, n *harness.Node) (newest uint64) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(u.DataDir, n.Name, "data", "snapshots", "*.snapshot"))
	require.NoError(t, err)
	for _, file := range files {
		index, _, _ := strings.Cut(filepath.Base(file), "-")
		newest = max(newest, mustParseUint(t, index))
	}
	return newest
}

func mustParseUint(t *testing.T, text string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err)
	return n
}

// criticalSectionScript logs the client's name and token, and fails if two clients overlap.
const criticalSectionScript = `mkdir "$ROOM/inside" && echo "$LOCKSTEP_TOKEN $NAME" >>"$ROOM/log" && sleep 0.02 && rmdir "$ROOM/inside"`

// startLoad starts clients that acquire and release locks. The returned function stops them and checks that
// every acquire succeeded, no holders overlapped, no locks were lost, and tokens increased.
func (u *rollingUpgrade) startLoad(t *testing.T) (stop func()) {
	t.Helper()
	dir := t.TempDir()
	var loops []*harness.Process
	for _, name := range []string{"a", "b"} {
		loops = append(loops, harness.StartProcess(t, harness.Command{
			Path: "/bin/sh",
			Args: []string{"-c", `until [ -e "$ROOM/over" ]; do "$PROGRAM" lock /upgrade/room --ttl "$TTL" -- sh -c "$CRITICAL" || exit 1; done`},
			Env: []string{
				"LOCKSTEP_DATA=" + u.DataDir, "ROOM=" + dir, "CRITICAL=" + criticalSectionScript,
				"PROGRAM=" + harness.BinaryPath(t, "lockstep"), "NAME=" + name, "TTL=" + upgradeSessionTTL.String(),
			},
		}))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	var stopped atomic.Bool
	var lost atomic.Int32
	var intervals harness.GrantIntervals
	var workers sync.WaitGroup
	for i := range 4 {
		cl := u.NewClient(t, client.WithRequestTimeout(0))
		session, err := cl.NewSession(ctx, client.WithTTL(upgradeSessionTTL))
		require.NoError(t, err)
		w := lockWorker{
			name: fmt.Sprint(i), client: cl, path: fmt.Sprint("/upgrade/workers/", i%2), intervals: &intervals,
			lostLockCount: &lost, session: session,
		}
		workers.Go(func() {
			for !stopped.Load() && ctx.Err() == nil {
				if err := w.runRound(ctx); err != nil && ctx.Err() == nil {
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
		stopped.Store(true)
		workers.Wait()
		assert.Zero(t, lost.Load(), "locks lost")
		require.NoError(t, intervals.CheckMutualExclusion())
		require.NoError(t, os.WriteFile(filepath.Join(dir, "over"), nil, 0o600))
		for _, loop := range loops {
			require.Zero(t, loop.Wait(t), loop.Output())
		}
		log, err := os.ReadFile(filepath.Join(dir, "log"))
		require.NoError(t, err)
		entries := map[string]int{}
		var last uint64
		for line := range strings.Lines(string(log)) {
			token, name, _ := strings.Cut(strings.TrimSpace(line), " ")
			entries[name]++
			require.Greater(t, mustParseUint(t, token), last, "a token did not rise")
			last = mustParseUint(t, token)
		}
		assert.Greater(t, min(entries["a"], entries["b"]), 10, entries)
		t.Logf("%d grants in Go, and with the command lines %v", len(intervals.All()), entries)
	}
}

// checkWatches checks that each watch has printed each value once, in order.
func (u *rollingUpgrade) checkWatches(t *testing.T) {
	t.Helper()
	for _, watch := range u.watchers {
		var seen []string
		harness.Eventually(t, "the last value to be seen", func() bool {
			seen = nil
			for _, line := range watch.Lines() {
				var event struct{ Path, Kind string }
				if json.Unmarshal([]byte(line), &event) == nil && event.Kind == "value set" {
					seen = append(seen, event.Path)
				}
			}
			return slices.Contains(seen, u.writtenPaths[len(u.writtenPaths)-1])
		})
		assert.Equal(t, u.writtenPaths, seen)
	}
}
