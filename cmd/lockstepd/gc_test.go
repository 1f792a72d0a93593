//go:build unix

package main

import (
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMinHeapGoalIsEnforced(t *testing.T) {
	if !runInSubprocess(t, "GOGC=", "GOMEMLIMIT=") {
		return
	}
	var loaded atomic.Bool
	tuneGC(func() bool { return !loaded.Load() })
	require.Negative(t, int64(readRuntimeMetric("/gc/gogc:percent")))
	loaded.Store(true)
	require.EqualValues(t, min(softHeapLimit(), maxHeapBytes), readRuntimeMetric("/gc/gomemlimit:bytes"))
	for _, mib := range []struct{ live, goal uint64 }{{0, 64}, {16, 64}, {100, 150}, {0, 64}} {
		live := make([]byte, mib.live<<20)
		require.Eventually(t, func() bool {
			runtime.GC()
			goal := readRuntimeMetric("/gc/heap/goal:bytes") >> 20
			return goal > mib.goal*9/10 && goal < mib.goal*11/10
		}, 10*time.Second, 10*time.Millisecond, "%+v", mib)
		runtime.KeepAlive(live)
	}
}

func TestGarbageIsBoundedDuringStartup(t *testing.T) {
	if !runInSubprocess(t, "GOGC=", "GOMEMLIMIT=") {
		return
	}
	tuneGC(func() bool { return true })
	runtime.KeepAlive(make([]byte, maxAllocBeforeFirstGC))
	require.Eventually(t, func() bool { return int64(readRuntimeMetric("/gc/gogc:percent")) > 0 }, 10*time.Second, 10*time.Millisecond)
}

func TestEnvironmentOverridesGCDefaults(t *testing.T) {
	if !runInSubprocess(t, "GOGC=50", "GOMEMLIMIT=1GiB") {
		return
	}
	tuneGC(func() bool { return true })
	require.EqualValues(t, 50, readRuntimeMetric("/gc/gogc:percent"))
	require.EqualValues(t, 1<<30, readRuntimeMetric("/gc/gomemlimit:bytes"))
}

// runInSubprocess reports whether the test is running in a dedicated process. If not, it reruns the test
// in a subprocess with the given environment variables.
func runInSubprocess(t *testing.T, env ...string) bool {
	t.Helper()
	if os.Getenv("LOCKSTEP_TEST_SUBPROCESS") != "" {
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(append(os.Environ(), env...), "LOCKSTEP_TEST_SUBPROCESS=1")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return false
}
