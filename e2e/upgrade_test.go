//go:build unix

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/logpos"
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

// envEarlierBuild is the environment variable that names a directory with the binaries of an earlier
// revision, and its source with the clients built. `make upgrade` sets it.
const envEarlierBuild = "LOCKSTEP_E2E_EARLIER_BUILD"

// lockstepBuild is one of the two builds in an upgrade.
type lockstepBuild struct {
	name, version          string
	server, cli, sourceDir string
}

func loadBuild(t *testing.T, name, binDir, sourceDir string) lockstepBuild {
	t.Helper()
	b := lockstepBuild{name: name, server: filepath.Join(binDir, "lockstepd"), cli: filepath.Join(binDir, "lockstep"), sourceDir: sourceDir}
	out, err := exec.CommandContext(t.Context(), b.server, "--version").Output()
	require.NoError(t, err)
	_, err = fmt.Sscanf(string(out), "lockstepd %s", &b.version)
	require.NoError(t, err)
	return b
}

// rollingUpgrade is a cluster undergoing a rolling upgrade under load.
type rollingUpgrade struct {
	*harness.Cluster
	oldBuild, newBuild lockstepBuild
	// holders must keep their locks throughout the upgrade. watchers print every value written.
	holders, watchers []*harness.Process
	writtenPaths      []string
	// lockLoops compete for one lock, and log their names to a file in roomDir.
	lockLoops map[string]*harness.Process
	roomDir   string
}

// startOldCluster starts a cluster of the earlier build, or of this build if there is none.
func startOldCluster(t *testing.T) *rollingUpgrade {
	t.Helper()
	binDir := filepath.Dir(harness.BinaryPath(t, "lockstepd"))
	u := &rollingUpgrade{oldBuild: loadBuild(t, "old", binDir, ".."), newBuild: loadBuild(t, "new", binDir, "..")}
	u.roomDir, u.lockLoops = t.TempDir(), map[string]*harness.Process{}
	if dir := os.Getenv(envEarlierBuild); dir != "" {
		u.oldBuild = loadBuild(t, "old", dir, filepath.Join(dir, "source"))
		require.NotEqual(t, u.oldBuild.version, u.newBuild.version, "the builds need different versions")
	}
	t.Logf("upgrading from %s to %s", u.oldBuild.version, u.newBuild.version)
	u.Cluster = harness.StartCluster(t, harness.Options{ServeArgs: frequentSnapshotFlags, BeforeStart: func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			n.Binary = u.oldBuild.server
		}
	}})
	return u
}

func (u *rollingUpgrade) builds() []lockstepBuild { return []lockstepBuild{u.oldBuild, u.newBuild} }

func (u *rollingUpgrade) startCLIOf(t *testing.T, b lockstepBuild, args ...string) *harness.Process {
	t.Helper()
	return harness.StartProcess(t, harness.Command{Path: b.cli, Args: args, Env: []string{"LOCKSTEP_DATA=" + u.DataDir}})
}

func (u *rollingUpgrade) mustRunCLIOf(t *testing.T, b lockstepBuild, args ...string) (output string) {
	t.Helper()
	p := u.startCLIOf(t, b, args...)
	require.Zero(t, p.Wait(t), "%s CLI, %v: %s", b.name, args, p.Output())
	return p.Output()
}

// Follow the rolling upgrade procedure in docs/operate/upgrades.md, including a rollback of the first node.
// Each node catches up from a snapshot, and old and new clients must keep their locks throughout. Nodes
// are upgraded before clients, but the new Python client must already work once any node is.
func TestUpgradeUnderLoad(t *testing.T) {
	testenv.SkipIfShort(t, "runs a long load")
	u := startOldCluster(t)
	if strings.HasPrefix(u.oldBuild.version, "0.2.") {
		early := u.startLockLoop(t, u.newBuild, "python")
		require.NotZero(t, early.Wait(t))
		require.Contains(t, early.Output(), "upgrade the nodes")
	}
	stop := u.startLoad(t)
	waiters := u.startHoldersAndWaiters(t)
	u.startWatchers(t)
	job := u.startCLIOf(t, u.oldBuild, "lock", "/upgrade/persistent", "--persistent", "--ttl", upgradeSessionTTL.String(), "--", "false")
	require.Equal(t, 1, job.Wait(t), job.Output())
	u.writeAndReadOnEachNode(t, "before")
	backup := filepath.Join(t.TempDir(), "before-upgrade.backup")
	u.mustRunCLIOf(t, u.oldBuild, "backup", "save", backup)

	first := u.Nodes[0]
	for step, install := range []struct {
		node  *harness.Node
		build lockstepBuild
	}{
		{first, u.newBuild},
		{first, u.oldBuild},
		{first, u.newBuild},
		{u.Nodes[2], u.oldBuild}, // an old node gets a snapshot from the new leader
		{u.Nodes[1], u.newBuild},
		{u.Nodes[2], u.newBuild},
	} {
		u.restartNode(t, install.node, install.build)
		if step == 2 { // the first node stays on the new build
			u.startLockLoop(t, u.newBuild, "python")
		}
		// While the cluster is mixed, the last node is old and the first is new. Let each of them lead.
		for _, leader := range []*harness.Node{u.Nodes[2], first} {
			u.mustRunCLIOf(t, u.newBuild, "members", "transfer", leader.Name)
			u.writeAndReadOnEachNode(t, fmt.Sprintf("step-%d-leader-%s", step, leader.Name))
		}
	}

	u.mustRunCLIOf(t, u.newBuild, "acl", "allow", "operator", "/", "admin")
	u.writeAndReadOnEachNode(t, "permissions")
	code, out := u.RunCLI(t, "lock", "/upgrade/persistent", "--try", "--", "true")
	require.Equal(t, 75, code, out)
	u.mustRunCLIOf(t, u.newBuild, "release", "/upgrade/persistent", "--force", "--reason", "the job is repaired")
	inspected, err := exec.CommandContext(t.Context(), u.newBuild.server, "backup", "inspect", backup).CombinedOutput()
	require.NoError(t, err, "%s", inspected)
	assert.Contains(t, string(inspected), "/upgrade/persistent")
	stop()
	u.checkWatches(t)
	for i, holder := range u.holders {
		require.False(t, holder.Exited(), "a client lost its lock: %s", holder.Output())
		require.NotRegexp(t, `(?m)^token `, waiters[i].Output(), "a waiter got a lock that was still held")
		token := holder.WaitLineWithPrefix(t, "token ")
		holder.Signal(t, syscall.SIGTERM)
		next := waiters[i].WaitLineWithPrefix(t, "token ")
		assert.Less(t, mustParseUint(t, token), mustParseUint(t, next))
	}
}

// startHoldersAndWaiters lets a client of each build hold a lock until the end of the test, while a
// client of the other build waits for it.
func (u *rollingUpgrade) startHoldersAndWaiters(t *testing.T) (waiters []*harness.Process) {
	t.Helper()
	const script = `trap "exit 0" TERM; echo "token $LOCKSTEP_TOKEN"; while :; do sleep 0.1; done`
	for i, b := range u.builds() {
		path := "/upgrade/held/" + b.name
		args := []string{"lock", path, "--ttl", upgradeSessionTTL.String(), "--", "sh", "-c", script}
		holder := u.startCLIOf(t, b, args...)
		holder.WaitLineWithPrefix(t, "token ")
		waiter := u.startCLIOf(t, u.builds()[1-i], args...)
		waiter.WaitLineWithPrefix(t, "lockstep: waiting for "+path)
		u.holders, waiters = append(u.holders, holder), append(waiters, waiter)
	}
	return waiters
}

// startWatchers starts a watch with each build's CLI, and waits until both are receiving events.
func (u *rollingUpgrade) startWatchers(t *testing.T) {
	t.Helper()
	for _, b := range u.builds() {
		watch := u.startCLIOf(t, b, "watch", "/upgrade/values", "-o", "json")
		harness.Eventually(t, "the watch to start", func() bool {
			u.mustRunCLIOf(t, b, "lock", "/upgrade/values/probe", "--", "true")
			return strings.Contains(watch.Output(), "/upgrade/values/probe")
		})
		u.watchers = append(u.watchers, watch)
	}
}

// writeAndReadOnEachNode writes a value through each node with one build's CLI, and reads it with the other's.
func (u *rollingUpgrade) writeAndReadOnEachNode(t *testing.T, stage string) {
	t.Helper()
	for _, n := range u.Nodes {
		path, writer := fmt.Sprintf("/upgrade/values/%s-%s", stage, n.Name), len(u.writtenPaths)%2
		u.mustRunCLIOf(t, u.builds()[writer], "set", path, stage, "--endpoints", n.Address)
		assert.Equal(t, stage, u.mustRunCLIOf(t, u.builds()[1-writer], "get", path, "--endpoints", n.Address))
		u.writtenPaths = append(u.writtenPaths, path)
	}
	for _, holder := range u.holders {
		require.False(t, holder.Exited(), "a client lost its lock: %s", holder.Output())
	}
}

var restoredSnapshotPattern = regexp.MustCompile(`restored state from snapshot.* index=(\d+)`)

// restartNode stops a node, and starts the given build on it once it needs a snapshot to catch up.
func (u *rollingUpgrade) restartNode(t *testing.T, n *harness.Node, b lockstepBuild) {
	t.Helper()
	u.stopNode(t, n)
	leaderStatus := u.NodeStatus(u.WaitLeader(t))
	require.NotNil(t, leaderStatus)
	missed := logpos.Position(leaderStatus.Position).Index()
	harness.Eventually(t, "a snapshot of the leader", func() bool {
		leader := u.Leader()
		return leader != nil && u.latestSnapshotIndex(t, leader) > missed+raftSnapshotThreshold+2*raftTrailingLogs
	})
	n.Binary = b.server
	n.Start(t)
	status := u.mustRunCLIOf(t, u.newBuild, "status", "--wait", "1m")
	t.Logf("after installing the %s build on %s:\n%s", b.name, n.Name, status)
	require.Regexp(t, `(?m)^`+n.Name+` .* lockstepd/`+regexp.QuoteMeta(b.version)+`( |$)`, status)
	harness.Eventually(t, n.Name+" to install a snapshot", func() bool {
		return slices.ContainsFunc(restoredSnapshotPattern.FindAllStringSubmatch(n.Process.Output(), -1),
			func(match []string) bool { return mustParseUint(t, match[1]) > missed })
	})
}

func (u *rollingUpgrade) stopNode(t *testing.T, n *harness.Node) {
	t.Helper()
	n.Process.Signal(t, syscall.SIGTERM)
	require.Zero(t, n.Process.Wait(t), n.Process.Output())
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
