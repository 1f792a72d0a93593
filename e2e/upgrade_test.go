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
)

// ttl is long enough for a busy machine: the nodes of this test restart a dozen times.
const ttl = 30 * time.Second

// trailing is the number of log entries that nodes keep before a snapshot. A node that has missed more gets a
// snapshot from the leader.
const trailing = 32

// snapshotEntries is the number of log entries after which a node with the options snapshotsOften makes a snapshot.
const snapshotEntries = 64

var snapshotsOften = []string{
	"--raft-snapshot-threshold", fmt.Sprint(snapshotEntries), "--raft-snapshot-interval", "1s", "--raft-trailing-logs", fmt.Sprint(trailing),
}

// upgrade is a cluster in use whose nodes and clients run two versions.
type upgrade struct {
	*harness.Cluster
	// old and new are the command lines of the two versions, and oldNode is the old node program.
	old, new, oldNode string
	// holders have locks that they must keep, and watches print all values that are written.
	holders, watches []*harness.Process
	written          []string
}

func newUpgrade(t *testing.T) *upgrade {
	t.Helper()
	return &upgrade{old: harness.Previous(t, "lockstep"), new: harness.Binary(t, "lockstep"), oldNode: harness.Previous(t, "lockstepd")}
}

// alias returns another path of a program.
func alias(t *testing.T, program string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), filepath.Base(program))
	require.NoError(t, os.Symlink(program, path))
	return path
}

// TestUpgradeUnderLoad replaces the last released version by this one as docs/run.md says, one node at a
// time, and once goes back in the middle. Clients of both versions use the cluster and keep their locks. Old and
// new nodes lead old and new followers, and send them snapshots.
//
// A version that speaks version 1 of the protocol cannot be replaced in this way. While that is the last released one, this
// version plays both parts.
func TestUpgradeUnderLoad(t *testing.T) {
	u := newUpgrade(t)
	if speaksProtocol1(t) {
		u.old, u.oldNode = alias(t, u.new), alias(t, harness.Binary(t, "lockstepd"))
	}
	u.Cluster = harness.StartCluster(t, harness.Options{
		Serve: snapshotsOften,
		Before: func(c *harness.Cluster) {
			for _, n := range c.Nodes {
				n.Program = u.oldNode
			}
		},
	})
	stop := u.load(t)
	waiters := u.hold(t)
	for _, program := range []string{u.old, u.new} {
		u.watches = append(u.watches, u.start(t, program, "watch", "/upgrade/values", "-o", "json"))
		code, out := u.run(t, u.old, "lock", "/upgrade/persistent/"+versionOf(u, program), "--persistent", "--ttl", ttl.String(), "--", "false")
		require.Equal(t, 1, code, out)
	}
	u.use(t, "old")

	first := u.Followers(u.WaitLeader(t))[0]
	u.replace(t, first, "")
	u.lead(t, func(n *harness.Node) bool { return n != first })
	u.use(t, "old-leads")

	u.lead(t, func(n *harness.Node) bool { return n == first })
	u.use(t, "new-leads")
	code, out := u.run(t, u.new, "release", "/upgrade/persistent/old", "--force", "--reason", "the job is repaired")
	require.Zero(t, code, out)

	u.replace(t, first, u.oldNode)
	u.use(t, "went-back")
	for i, n := range u.Nodes {
		u.replace(t, n, "")
		u.use(t, fmt.Sprintf("new-%d", i+1))
	}

	code, out = u.run(t, u.new, "acl", "allow", "operator", "/", "admin")
	require.Zero(t, code, out)
	u.use(t, "rights")
	code, out = u.run(t, u.old, "release", "/upgrade/persistent/new", "--force")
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

func versionOf(u *upgrade, program string) string {
	if program == u.old {
		return "old"
	}
	return "new"
}

func (u *upgrade) start(t *testing.T, program string, args ...string) *harness.Process {
	t.Helper()
	return harness.Start(t, harness.Command{Path: program, Args: args, Env: []string{"LOCKSTEP_DATA=" + u.Data}})
}

func (u *upgrade) run(t *testing.T, program string, args ...string) (code int, output string) {
	t.Helper()
	p := u.start(t, program, args...)
	code = p.Wait(t)
	return code, p.Output()
}

// hold lets a client of each version take a lock until the end of the test, and one of the other version wait for it.
func (u *upgrade) hold(t *testing.T) (waiters []*harness.Process) {
	t.Helper()
	const say = `trap "exit 0" TERM; echo "token $LOCKSTEP_TOKEN"; while :; do sleep 0.1; done`
	for _, programs := range [][2]string{{u.old, u.new}, {u.new, u.old}} {
		path := "/upgrade/held/" + versionOf(u, programs[0])
		holder := u.start(t, programs[0], "lock", path, "--ttl", ttl.String(), "--", "sh", "-c", say)
		holder.Line(t, "token ")
		waiter := u.start(t, programs[1], "lock", path, "--ttl", ttl.String(), "--", "sh", "-c", say)
		waiter.Line(t, "lockstep: waiting for "+path)
		u.holders, waiters = append(u.holders, holder), append(waiters, waiter)
	}
	return waiters
}

// use lets a client of one version write a value through each node, and one of the other version read it there.
// The versions take turns.
func (u *upgrade) use(t *testing.T, stage string) {
	t.Helper()
	writes, reads := u.old, u.new
	if len(u.written)%2 == 1 {
		writes, reads = u.new, u.old
	}
	for _, n := range u.Nodes {
		path := fmt.Sprintf("/upgrade/values/%s-%s", stage, n.Name)
		code, out := u.run(t, writes, "set", path, stage, "--endpoints", n.Address)
		require.Zero(t, code, out)
		code, out = u.run(t, reads, "get", path, "--endpoints", n.Address)
		require.Zero(t, code, out)
		assert.Equal(t, stage, out)
		u.written = append(u.written, path)
		writes, reads = reads, writes
	}
	for _, holder := range u.holders {
		require.False(t, holder.Ended(), "a client lost its lock: %s", holder.Output())
	}
	t.Logf("%s: %s leads", stage, u.WaitLeader(t).Name)
}

// replace stops a node, and starts it with another version when only a snapshot can tell it what it has missed.
func (u *upgrade) replace(t *testing.T, n *harness.Node, program string) {
	t.Helper()
	u.stop(t, n)
	missed := u.newestSnapshot(t, n)
	harness.Eventually(t, "a snapshot of the leader", func() bool {
		leader := u.Leader()
		return leader != nil && u.newestSnapshot(t, leader) > missed+snapshotEntries+2*trailing
	})
	n.Program = program
	n.Start(t)
	u.settle(t)
	assert.Equal(t, program == harness.Previous(t, "lockstepd"), strings.HasSuffix(u.Status(n).Version, "/previous"), u.Status(n).Version)
}

func (u *upgrade) stop(t *testing.T, n *harness.Node) {
	t.Helper()
	n.Process.Signal(t, syscall.SIGTERM)
	require.Zero(t, n.Process.Wait(t), n.Process.Output())
}

// settle waits as docs/run.md says.
func (u *upgrade) settle(t *testing.T) {
	t.Helper()
	code, out := u.run(t, u.new, "status", "--wait", "1m")
	require.Zero(t, code, out)
}

// lead restarts leaders until a wanted one leads.
func (u *upgrade) lead(t *testing.T, wanted func(*harness.Node) bool) {
	t.Helper()
	for range 30 {
		leader := u.WaitLeader(t)
		if wanted(leader) {
			return
		}
		u.stop(t, leader)
		leader.Start(t)
		u.settle(t)
	}
	require.Fail(t, "the leader did not change as wanted")
}

// newestSnapshot returns the index of the newest snapshot of a node, whose files are called INDEX-TERM.snapshot.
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

// critical fails if two clients are in the same room. It notes the client's version and token.
const critical = `mkdir "$ROOM/inside" && echo "$LOCKSTEP_TOKEN $VERSION" >>"$ROOM/log" && sleep 0.02 && rmdir "$ROOM/inside"`

// load lets clients take and release locks. stop ends them, and checks that all of them always got their locks, never
// two at a time, that none was lost, and that tokens rose.
func (u *upgrade) load(t *testing.T) (stop func()) {
	t.Helper()
	room := t.TempDir()
	var loops []*harness.Process
	for _, program := range []string{u.old, u.new} {
		loops = append(loops, harness.Start(t, harness.Command{
			Path: "/bin/sh",
			Args: []string{"-c", `until [ -e "$ROOM/over" ]; do "$PROGRAM" lock /upgrade/room --ttl "$TTL" -- sh -c "$CRITICAL" || exit 1; done`},
			Env: []string{
				"LOCKSTEP_DATA=" + u.Data, "ROOM=" + room, "CRITICAL=" + critical,
				"PROGRAM=" + program, "VERSION=" + versionOf(u, program), "TTL=" + ttl.String(),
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
			token, version, _ := strings.Cut(strings.TrimSpace(line), " ")
			entries[version]++
			require.Greater(t, number(t, token), last, "a token did not rise")
			last = number(t, token)
		}
		assert.Greater(t, min(entries["old"], entries["new"]), 10, entries)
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
