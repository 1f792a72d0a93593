//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// lastOfProtocol1 is the last released version that speaks version 1 of the protocol.
const lastOfProtocol1 = "5d0352784372042f8ea7e64b44e87c4f71a16084"

// speaksProtocol1 reports whether that is the version from which the tests upgrade. The Makefile keeps it in a folder of its name.
func speaksProtocol1(t *testing.T) bool {
	t.Helper()
	return filepath.Base(filepath.Dir(harness.Previous(t, "lockstepd"))) == lastOfProtocol1
}

// TestUpgradeFromProtocol1 stops all nodes and starts them with this version, as docs/run.md says. Sessions, locks,
// queues and values survive, from snapshots and from the log. Clients and nodes of the other version are told what to do.
func TestUpgradeFromProtocol1(t *testing.T) {
	if !speaksProtocol1(t) {
		t.Skip("the last released version speaks this protocol: TestUpgradeUnderLoad upgrades from it")
	}
	u := newUpgrade(t)
	must := func(program string, args ...string) string {
		t.Helper()
		code, out := u.run(t, program, args...)
		require.Zero(t, code, out)
		return out
	}
	refused := func(program, says string, args ...string) {
		t.Helper()
		code, out := u.run(t, program, args...)
		assert.NotZero(t, code, out)
		assert.Contains(t, out, says)
	}
	handle, work := filepath.Join(t.TempDir(), "handle"), filepath.Join(t.TempDir(), "work")
	var holder, waiter *harness.Process
	harness.StartCluster(t, harness.Options{Serve: snapshotsOften, Before: func(c *harness.Cluster) {
		u.Cluster = c
		u.startAll(t, u.oldNode, u.oldNode, u.oldNode)
		harness.Eventually(t, "the old cluster to serve", func() bool {
			code, _ := u.run(t, u.old, "status")
			return code == 0
		})
		must(u.old, "acquire", "/upgrade/handle", "--ttl", "5m", "--file", handle)
		must(u.old, "set", "/upgrade/value", "old")
		code, out := u.run(t, u.old, "lock", "/upgrade/persistent", "--persistent", "--", "false")
		require.Equal(t, 1, code, out)
		waiter = u.start(t, u.old, "lock", "/upgrade/persistent", "--verbose", "--ttl", "5m", "--", "true")
		waiter.Line(t, "lockstep: waiting for /upgrade/persistent")
		harness.Eventually(t, "a snapshot of the old version", func() bool {
			must(u.old, "lock", "/upgrade/busy", "--", "true")
			return u.newestSnapshot(t, c.Nodes[0]) > 0
		})
		const job = `echo "token $LOCKSTEP_TOKEN"; while :; do echo >>"$0"; sleep 0.05; done`
		holder = u.start(t, u.old, "lock", "/upgrade/held", "--ttl", "10s", "--", "sh", "-c", job, work)
		holder.Line(t, "token ")
		refused(u.new, "this node speaks version 1 of the protocol, not 2: upgrade the older side", "get", "/upgrade/value")
		u.stopAll(t)

		u.startAll(t, "", u.oldNode, u.oldNode)
		harness.Eventually(t, "status to explain the upgrade of a single node", func() bool {
			_, out := u.run(t, u.new, "status")
			return strings.Contains(out, "Some nodes speak another version of the protocol") && strings.Contains(out, "other protocol") &&
				strings.Contains(out, "does not speak version 2 of the protocol: to upgrade, stop all nodes")
		})
		u.stopAll(t)

		u.startAll(t, "", "", u.oldNode)
		harness.Eventually(t, "the forgotten node to be told", func() bool {
			return strings.Contains(c.Nodes[2].Process.Output(), "stop all nodes, and start them all with the newer version")
		})
		u.stopAll(t)
		c.Nodes[2].Program = ""
	}})
	u.settle(t)

	refused(u.old, "install the new version of lockstep", "get", "/upgrade/value")
	harness.Eventually(t, "the old client that still runs to be told", func() bool {
		return strings.Contains(waiter.Output(), "install the new version of lockstep")
	})
	assert.Equal(t, "old", must(u.new, "get", "/upgrade/value"))
	refused(u.new, "/upgrade/handle", "lock", "/upgrade/handle", "--try", "--", "true")
	must(u.new, "renew", "@"+handle)
	must(u.new, "release", "@"+handle)
	must(u.new, "lock", "/upgrade/handle", "--try", "--", "true")

	refused(u.new, "/upgrade/persistent", "lock", "/upgrade/persistent", "--try", "--", "true")
	waiters, err := u.Client(t).ListWaiters(t.Context(), "/upgrade/persistent").Collect()
	require.NoError(t, err)
	require.Len(t, waiters, 1)
	must(u.new, "release", "/upgrade/persistent", "--force", "--reason", "the job is repaired")

	// The old holder cannot reach the cluster. Its command has ended before another one gets the lock.
	next := u.start(t, u.new, "lock", "/upgrade/held", "--", "sh", "-c", `rm "$0"; echo "token $LOCKSTEP_TOKEN"; sleep 0.5`, work)
	assert.Greater(t, number(t, next.Line(t, "token ")), number(t, holder.Line(t, "token ")))
	require.Zero(t, next.Wait(t), next.Output())
	assert.NotZero(t, holder.Wait(t))
	_, err = os.Stat(work)
	require.ErrorIs(t, err, os.ErrNotExist)

	// A node cannot go back once it has data that the old version does not know. It goes on with the new one.
	must(u.new, "acl", "allow", "operator", "/", "admin")
	back := u.Followers(u.WaitLeader(t))[0]
	before := u.newestSnapshot(t, u.WaitLeader(t)) + 2*snapshotEntries
	harness.Eventually(t, "a snapshot of the new version", func() bool {
		must(u.new, "lock", "/upgrade/busy", "--", "true")
		return u.newestSnapshot(t, back) > before
	})
	u.stop(t, back)
	back.Program = u.oldNode
	back.Start(t)
	assert.NotZero(t, back.Process.Wait(t))
	assert.Contains(t, back.Process.Output(), "written by a newer version: upgrade this node")
	back.Program = ""
	back.Start(t)
	u.settle(t)
}

// startAll starts each node with its program. "" is this version.
func (u *upgrade) startAll(t *testing.T, programs ...string) {
	t.Helper()
	for i, n := range u.Nodes {
		n.Program = programs[i]
		n.Start(t)
	}
}

func (u *upgrade) stopAll(t *testing.T) {
	t.Helper()
	for _, n := range u.Nodes {
		u.stop(t, n)
	}
}
