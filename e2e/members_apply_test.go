//go:build unix

package e2e

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestMembersApply(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	c.WaitCaughtUp(t, c.Nodes...)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	n4, n5 := c.NewSpareNode(t), c.NewSpareNode(t)
	apply := func(voters ...*harness.Node) []string {
		args := []string{"members", "apply"}
		for _, n := range voters {
			args = append(args, n.Name+"="+n.Address)
		}
		return args
	}
	rejects := func(want int, wantText string, args ...string) {
		code, out := c.RunCLI(t, args...)
		require.Equal(t, want, code, out)
		require.Contains(t, out, wantText)
	}
	mayStop := func(n *harness.Node, wait string) bool {
		args := []string{"health", "--may-stop", "--wait", wait, "--config", filepath.Join(c.DataDir, n.Name, "node.yaml")}
		return harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: args}).Wait(t) == 0
	}
	c.MustRunCLI(t, "set", "/config", "precious")
	rejects(64, "no voters specified", apply()...)
	rejects(64, "duplicate node name", apply(n1, n1)...)
	rejects(75, "none of the current voters", apply(n4)...)
	rejects(75, "set-address", append(apply(n1, n4), "n2=127.0.0.1:1")...)
	rejects(75, "--yes", apply(n1)...)
	require.Len(t, membersByName(t, c), 3)

	// A member's disk is only replaced if the member is running on an empty one.
	disk := membersByName(t, c)[n3.Name].DiskID
	n3.Kill(t)
	require.Contains(t, c.MustRunCLI(t, apply(n1, n2, n3)...), "n3 is unreachable")
	require.Equal(t, disk, membersByName(t, c)[n3.Name].DiskID)
	rejects(75, "no voter was removed", append(apply(n1, n3), "--yes")...)
	require.False(t, mayStop(n1, "1s"))
	c.WipeNodeData(t, n3)
	n3.Start(t)
	harness.Eventually(t, "the empty node to respond", func() bool { return c.NodeStatus(n3) != nil })
	require.Contains(t, c.MustRunCLI(t, apply(n1, n2, n3)...), "n3 is running on an empty disk")
	require.True(t, mayStop(n1, "30s"))

	// Apply a member list with a mistyped name, which the next apply must correct.
	c.MustRunCLI(t, append(apply(n1, n2, n3), "n44="+n4.Address, "--no-wait")...)

	// Old members, including the leader, are only removed after the new nodes become voters.
	c.MustRunCLI(t, "members", "transfer", n1.Name)
	require.Contains(t, c.MustRunCLI(t, append(apply(n3, n4, n5), "--no-wait")...), "Still joining: n4, n5.")
	require.Len(t, membersByName(t, c), 5)
	n4.Start(t)
	n5.Start(t)
	c.MustRunCLI(t, apply(n3, n4, n5)...)
	require.Equal(t, "Voters: n3, n4, n5", c.MustRunCLI(t, apply(n3, n4, n5)...))
	require.Len(t, membersByName(t, c), 3)

	// Removed nodes return with their old disks.
	c.MustRunCLI(t, apply(n1, n2, n3)...)
	n4.Kill(t)
	n5.Kill(t)
	c.MustRunCLI(t, append(apply(n1), "--yes")...)
	require.Len(t, membersByName(t, c), 1)
	require.Equal(t, "precious", c.MustRunCLI(t, "get", "/config"))
}
