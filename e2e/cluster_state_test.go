//go:build unix

package e2e

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/e2e/harness"
)

// clusterState is everything that must survive a restart.
type clusterState struct {
	Locks     []client.LockInfo
	Waiters   []client.WaiterInfo
	Sessions  []inspect.SessionInfo
	LastToken client.Token
}

// snapshotState takes a linearizable snapshot of the state, excluding time-dependent fields.
func snapshotState(t *testing.T, c *client.Client) clusterState {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var s clusterState
	for l, err := range c.ListLocks(ctx, "/").All() {
		require.NoError(t, err)
		l.Now = 0
		s.Locks = append(s.Locks, l)
		s.LastToken = max(s.LastToken, l.LastToken)
	}
	for w, err := range c.ListWaiters(ctx, "/").All() {
		require.NoError(t, err)
		s.Waiters = append(s.Waiters, w)
	}
	for i, err := range inspect.New(c).ListSessions(ctx).All() {
		require.NoError(t, err)
		i.State, i.Unresponsive, i.HeartbeatAge, i.RequestsPerSecond, i.Address = 0, 0, 0, 0, ""
		s.Sessions = append(s.Sessions, i)
	}
	return s
}

func killWithoutWaiting(n *harness.Node) error { return syscall.Kill(n.Process.Pid(), syscall.SIGKILL) }

func containsAll(s string, parts ...string) bool {
	for _, p := range parts {
		if !strings.Contains(s, p) {
			return false
		}
	}
	return true
}
