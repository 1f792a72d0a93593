//go:build unix

package harness

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/internal/launch"
)

// FederationName is the name of every Federation.
const FederationName = "test"

// Federation is several clusters under one authority, by name. The nodes of cluster a are a1, a2 and so on.
type Federation map[string]*Cluster

// StartFederation starts a cluster for each name, and joins them with the command line. The first one owns all paths.
func StartFederation(t testing.TB, o Options, names ...string) Federation {
	t.Helper()
	o.Serve = slices.Concat(o.Serve, launch.FederationFlags(FederationName))
	o.Name = names[0]
	first := StartCluster(t, o)
	first.Must(t, "routes", "init", FederationName, "--first")
	f := Federation{o.Name: first}
	for _, name := range names[1:] {
		o.Name, o.Beside = name, first
		f[name] = StartCluster(t, o)
		first.Must(t, "routes", "add", f[name].Nodes[0].Address)
	}
	return f
}

// Must runs a lockstep command that has to succeed, and returns its output.
func (c *Cluster) Must(t testing.TB, args ...string) string {
	t.Helper()
	code, output := c.Run(t, args...)
	require.Zero(t, code, "lockstep %q: %s", args, output)
	return output
}
