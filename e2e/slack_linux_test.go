package e2e

import (
	"fmt"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

func TestAllThreadsThatRunGoroutinesHaveTheTimerSlackOfANode(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{})
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", c.WaitLeader(t).Process.Pid()))
	require.NoError(t, err)
	own, _ := os.ReadFile("/proc/self/timerslack_ns")
	count := map[string]int{}
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if err != nil || string(own) != "50000\n" || runtime.GOMAXPROCS(0) == 1 {
			t.Skip("this needs CAP_SYS_NICE, the usual timer slack and two processors")
		}
		count[string(slack)]++
	}
	require.Contains(t, []int{1, 2}, count["4000001\n"], "the monitor, and perhaps the thread that starts others")
	require.Equal(t, len(threads)-count["4000001\n"], count["500000\n"])
}
