// Package simtest provides test helpers for running the WebAssembly simulation.
package simtest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
	"lockstep/sim/overlay"
	"lockstep/sim/wasm"
)

var sharedHost struct {
	sync.Mutex
	host *wasm.Host
}

// SharedHost returns a host that is shared by all tests and must not be closed. It loads the guest from
// LOCKSTEP_GUEST, which make sets, or builds one.
func SharedHost(t testing.TB) *wasm.Host {
	t.Helper()
	sharedHost.Lock()
	defer sharedHost.Unlock()
	if sharedHost.host == nil {
		code, err := os.ReadFile(GuestPath(t))
		require.NoError(t, err)
		sharedHost.host, err = wasm.New(context.Background(), code, wasm.CacheDir())
		require.NoError(t, err)
	}
	return sharedHost.host
}

// GuestPath returns the path in LOCKSTEP_GUEST, or builds a guest if it is unset. It skips the test under -short.
func GuestPath(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short: runs a WebAssembly simulation")
	}
	if path := os.Getenv("LOCKSTEP_GUEST"); path != "" {
		return path
	}
	// runtime.Caller does not work here: with -trimpath it returns no directory.
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	require.NoError(t, err)
	dir, project := t.TempDir(), strings.TrimSpace(string(root))
	path, overlayFile := filepath.Join(dir, "guest.wasm"), filepath.Join(dir, "overlay.json")
	o := overlay.New()
	require.NoError(t, o.Instrument(project, dir))
	require.NoError(t, o.Write(overlayFile))
	build := exec.Command("go", "build", "-modfile=sim/guest.mod", "-tags", "probes", "-overlay", overlayFile,
		"-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", path, "./sim/guest")
	build.Dir = project
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return path
}

// NewSimulateFunc returns a function that runs plans on the shared host.
func NewSimulateFunc(t testing.TB) func(context.Context, plan.Plan, checker.Options) (*checker.Result, error) {
	t.Helper()
	h := SharedHost(t)
	return func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
		return checker.Simulate(ctx, h, p, opts)
	}
}
