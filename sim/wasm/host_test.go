package wasm_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/sim/host"
	"lockstep/sim/wasm"
)

// Run with -tags wazero to test wazero instead of Wasmtime.
func TestHostRunsGuest(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: compiles a guest")
	}
	code, cache := buildGuest(t, "guest"), t.TempDir()
	h := newTestHost(t, code, cache)
	runEcho := func(h *wasm.Host, seed uint64) (o host.Outcome, printed, random string) {
		var out, log bytes.Buffer
		o, err := h.Run(t.Context(), host.RunParams{
			Seed: seed, Args: []string{"tell", "", "ä b"}, Stdin: strings.NewReader("plan"), Stdout: &out, Stderr: &log,
		})
		require.NoError(t, err)
		return o, out.String(), log.String()
	}
	first, printed, random := runEcho(h, 1)

	t.Run("a guest gets its input and virtual time, and no files", func(t *testing.T) {
		assert.Equal(t, `["" "ä b"] "plan" 2026-01-01 01:00:00 true`+"\n", printed)
		assert.InDelta(t, time.Hour, first.VirtualTime, float64(time.Millisecond))
	})
	t.Run("each reading of either clock takes a tick", func(t *testing.T) {
		var out bytes.Buffer
		o, err := h.Run(t.Context(), host.RunParams{Args: []string{"read"}, Stdout: &out})
		require.NoError(t, err)
		assert.Equal(t, "1ms 1ms\n", out.String(), "5,000 times both clocks")
		assert.Greater(t, o.VirtualTime, time.Millisecond)
	})
	t.Run("randomness comes from the seed, also in a guest from the cache", func(t *testing.T) {
		again, _, same := runEcho(newTestHost(t, code, cache), 1)
		assert.Equal(t, first, again)
		assert.Equal(t, random, same)
		_, _, other := runEcho(h, 2)
		assert.NotEqual(t, random, other)
	})
	t.Run("a cache that is damaged or cannot be written does no harm", func(t *testing.T) {
		files, _ := filepath.Glob(filepath.Join(cache, "*.cwasm"))
		if len(files) == 0 {
			return // wazero keeps its own cache
		}
		stored, err := os.ReadFile(files[0])
		require.NoError(t, err)
		clear(stored[len(stored)/8 : len(stored)/4])
		require.NoError(t, os.WriteFile(files[0], stored, 0o600))
		for _, dir := range []string{cache, filepath.Join(files[0], "below a file")} {
			again, _, _ := runEcho(newTestHost(t, code, dir), 1)
			assert.Equal(t, first, again)
		}
	})
	for action, wantErr := range map[string]string{"exit": "exit status 3", "panic": "panic: on purpose", "grow": "out of memory"} {
		t.Run(action+" is a crash", func(t *testing.T) {
			var log bytes.Buffer
			_, err := h.Run(t.Context(), host.RunParams{Args: []string{action}, Stderr: &log})
			require.ErrorIs(t, err, host.ErrCrashed)
			assert.Contains(t, err.Error()+log.String(), wantErr)
		})
	}
	t.Run("the context ends a guest", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		_, err := h.Run(ctx, host.RunParams{Args: []string{"spin"}, Stdout: cancelOnWrite(cancel)})
		require.ErrorIs(t, err, host.ErrStopped)
	})
	t.Run("other files are rejected", func(t *testing.T) {
		_, err := wasm.New(t.Context(), code[:len(code)/2], cache)
		require.ErrorContains(t, err, "wasm: failed to compile guest")
		empty, err := wasm.New(t.Context(), code[:8], "")
		if err == nil {
			_, err = empty.Run(t.Context(), host.RunParams{})
		}
		require.Error(t, err)
	})
}

// With simulated time and seeded randomness, two runs of the production QUIC transport are
// byte-for-byte identical, including handshakes and certificates.
func TestQUICReplaysExactly(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: compiles a guest")
	}
	h := newTestHost(t, buildGuest(t, "quicguest"), "" /* cache */)
	run := func(seed uint64) string {
		var printed bytes.Buffer
		_, err := h.Run(t.Context(), host.RunParams{Seed: seed, Args: []string{"100", "10s"}, Stdout: &printed, Stderr: &printed})
		require.NoError(t, err, "%s", &printed)
		return printed.String()
	}
	first := run(1)
	require.Contains(t, first, "alice was idle 10s")
	require.Equal(t, first, run(1))
	require.NotEqual(t, first, run(2))
}

type cancelOnWrite func()

func (c cancelOnWrite) Write(p []byte) (int, error) {
	c()
	return len(p), nil
}

// buildGuest compiles the named program in testdata.
func buildGuest(t *testing.T, name string) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "guest.wasm")
	// Use the same flags as the simulator build so that compiled packages are shared.
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-o", path, "./testdata/"+name)
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	code, err := os.ReadFile(path)
	require.NoError(t, err)
	return code
}

func newTestHost(t *testing.T, code []byte, cache string) *wasm.Host {
	t.Helper()
	h, err := wasm.New(t.Context(), code, cache)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, h.Close()) })
	return h
}
