package overlay

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRuntimePatchFindsIdleTable(t *testing.T) {
	o := New()
	root, err := exec.Command("go", "env", "GOROOT").Output() // runtime.GOROOT is empty with -trimpath
	require.NoError(t, err)
	require.NoError(t, o.TreatMutexWaitsAsIdle(strings.TrimSpace(string(root)), t.TempDir()))
	require.Len(t, o.Replace, 1)

	other := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(other, "src", "runtime"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(other, "src", "runtime", "runtime2.go"), []byte("package runtime\n"), 0o600))
	require.ErrorContains(t, o.TreatMutexWaitsAsIdle(other, t.TempDir()), "omit --native")
}

func TestTinyLimitsMatchTheCode(t *testing.T) {
	require.NoError(t, New().Instrument("../..", t.TempDir()))
	require.ErrorContains(t, New().Instrument(t.TempDir(), t.TempDir()), "adapt chaos/tinylimits")
}

func TestDelayPointsSurroundCriticalSections(t *testing.T) {
	const f = "func f() {\n\ts.mu.RLock() // why\n\ts.mu.RUnlock()\n\tdefer mu.Unlock()\n}\n"
	woven := insertMutexDelayHooks("a.go", f)
	require.Regexp(t,
		`MutexDelayHook\(\d+\); s.mu.RLock\(\) // why\n\ts.mu.RUnlock\(\); tunable_.MutexDelayHook\(\d+\)\n\tdefer mu.Unlock\(\)\n`, woven)
	require.Contains(t, insertMutexDelayHooks("a.go", "func g() {\n\tmu.Lock()\n}\n"+f), woven, "IDs do not depend on other functions")
}

func TestWatchLimiterUsesSimulatedCPUTime(t *testing.T) {
	o := New()
	require.NoError(t, o.Instrument("../..", t.TempDir()))
	woven, err := os.ReadFile(o.Replace[filepath.Join("../..", "nodes/group/watch/stream.go")])
	require.NoError(t, err)
	require.Contains(t, string(woven), "p.unchargedCPU += min(cpu_.CPUTimeHook(")
}
