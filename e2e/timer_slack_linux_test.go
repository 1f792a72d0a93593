package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// The runtime's monitor thread has no name, so the test checks all threads.
func TestEveryNodeThreadHasTimerSlack(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", c.Nodes[0].Process.Pid()))
	require.NoError(t, err)
	require.NotEmpty(t, threads)
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if errors.Is(err, fs.ErrPermission) {
			t.Skip("reading another process's timer slack needs CAP_SYS_NICE")
		}
		require.NoError(t, err)
		assert.Equal(t, "500000\n", string(slack), "thread %s", thread.Name())
	}
}
