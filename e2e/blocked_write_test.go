//go:build unix

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client/members"
	"lockstep/e2e/harness"
)

func TestBlockedWriteNamesTheLockAndAdvisesASibling(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	_, err := members.Join(t.Context(), c.NewClient(t), "/workers", "web1", []byte("x"))
	require.NoError(t, err)
	for path, advice := range map[string]string{
		"/workers":           "such as /workers-config",
		"/workers/web1/plan": "such as /workers/web1-config",
		"/workers/web1":      "store yours at a sibling path",
	} {
		code, output := c.RunCLI(t, "set", path, "plan")
		require.Equal(t, 75, code, output)
		require.Contains(t, output, "blocked by the lock on /workers/web1")
		require.Contains(t, output, advice)
		require.NotContains(t, output, "lockstep lock ", "waiting for the lock would block or replace members")
	}
	ordinary, err := c.NewClient(t).Acquire(t.Context(), "/job")
	require.NoError(t, err)
	_, output := c.RunCLI(t, "set", "/job", "plan")
	require.Contains(t, output, "lockstep lock /job -- lockstep set /job VALUE")
	require.NoError(t, ordinary.Release(t.Context()))
	c.MustRunCLI(t, "set", "/workers-config", "plan")
	c.MustRunCLI(t, "set", "/workers/web1-config", "plan")
}
