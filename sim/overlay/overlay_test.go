package overlay

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRuntimePatchesApply(t *testing.T) {
	output, err := exec.Command("go", "env", "GOROOT").Output() // runtime.GOROOT is empty with -trimpath
	require.NoError(t, err)
	goroot := strings.TrimSpace(string(output))
	o := New()
	require.NoError(t, o.PatchRuntime(goroot, t.TempDir(), t.TempDir()))
	for _, p := range runtimePatches {
		patched, err := os.ReadFile(o.Replace[filepath.Join(goroot, "src", "runtime", p.file)])
		require.NoError(t, err)
		require.True(t, strings.Contains(string(patched), p.to), "%s lacks %q", p.file, p.to)
	}

	err = New().PatchRuntime(goroot, filepath.Dir(goroot), t.TempDir())
	require.ErrorIs(t, err, ErrUnsupportedToolchain)
	require.ErrorContains(t, err, "module cache")
}

func TestChangedRuntimeIsRejected(t *testing.T) {
	first := runtimePatches[0]
	for _, count := range []int{0, first.count + 1} {
		goroot := t.TempDir()
		dir := filepath.Join(goroot, "src", "runtime")
		require.NoError(t, os.MkdirAll(dir, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, first.file), []byte(strings.Repeat(first.from, count)), 0o600))
		err := New().PatchRuntime(goroot, t.TempDir(), t.TempDir())
		require.ErrorIs(t, err, ErrUnsupportedToolchain)
		require.ErrorContains(t, err, first.file)
	}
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
