//go:build unix

package harness

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/internal/localcluster"
)

// FederationName is the name of every Federation.
const FederationName = "test"

// Federation maps names to clusters that share a CA. The nodes in cluster "a" are named a1, a2 and so on.
type Federation map[string]*Cluster

// StartFederation starts the named clusters and federates them using the CLI. The first cluster
// initially owns all paths.
func StartFederation(t testing.TB, o Options, names ...string) Federation {
	t.Helper()
	o.ServeArgs = slices.Concat(o.ServeArgs, localcluster.FederationFlags(FederationName))
	o.ClusterName = names[0]
	first := StartCluster(t, o)
	first.MustRunCLI(t, "routes", "activate", o.ClusterName, "--first")
	f := Federation{o.ClusterName: first}
	for _, name := range names[1:] {
		o.ClusterName, o.CASourceCluster = name, first
		f[name] = StartCluster(t, o)
		first.MustRunCLI(t, "routes", "add", f[name].Nodes[0].Address)
	}
	return f
}

// MustRunCLI runs a lockstep command that has to succeed, and returns its output.
func (c *Cluster) MustRunCLI(t testing.TB, args ...string) string {
	t.Helper()
	code, output := c.RunCLI(t, args...)
	require.Zero(t, code, "lockstep %q: %s", args, output)
	return output
}

// RestoreBackup restores a backup into a stopped node's data directory, and returns the command's output.
func (c *Cluster) RestoreBackup(t testing.TB, node, file string, flags ...string) string {
	t.Helper()
	args := []string{"backup", "restore", file, "--config", c.FileLayout().NodeConfigPath(node), "--old-cluster-stopped"}
	return MustRunLockstepd(t, append(args, flags...)...)
}

// RunLockstepd runs a lockstepd command and waits for it to exit.
func RunLockstepd(t testing.TB, args ...string) (code int, output string) {
	t.Helper()
	p := StartProcess(t, Command{Path: BinaryPath(t, "lockstepd"), Args: args})
	code = p.Wait(t)
	return code, p.Output()
}

// MustRunLockstepd runs a lockstepd command that has to succeed, and returns its output.
func MustRunLockstepd(t testing.TB, args ...string) string {
	t.Helper()
	code, output := RunLockstepd(t, args...)
	require.Zero(t, code, "lockstepd %q: %s", args, output)
	return output
}
