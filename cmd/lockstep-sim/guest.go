package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
	"lockstep/sim/host"
	"lockstep/sim/swarm"
	"lockstep/sim/wasm"
)

const (
	wasmPathEnvVar    = "LOCKSTEP_GUEST"
	cacheDirEnvVar    = "LOCKSTEP_SIM_CACHE"
	wasmGuestFileName = "guest.wasm"
)

var errNoWasmGuest = errors.New("WebAssembly guest not found")

// findBinary returns path, which defaults to file in the executable's directory. It returns an error
// if the file does not exist.
func (a *app) findBinary(path, file string) (string, error) {
	if path == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		if a.useMutantBinaries {
			file = filepath.Join("mutants", file)
		}
		path = filepath.Join(filepath.Dir(self), file)
	}
	_, err := os.Stat(path)
	return path, err
}

// loadWasmHost loads the WebAssembly guest, compiling it if it is not cached.
func (a *app) loadWasmHost(ctx context.Context) (*wasm.Host, error) {
	path, err := a.findBinary(cmp.Or(a.wasmPath, os.Getenv(wasmPathEnvVar)), wasmGuestFileName)
	if errors.Is(err, fs.ErrNotExist) {
		target := "guest"
		if a.useMutantBinaries {
			target = "mutant-guest"
		}
		return nil, fmt.Errorf("%w: %s; run `make %s`, or set its path with --guest or %s", errNoWasmGuest, path, target, wasmPathEnvVar)
	}
	code, readErr := os.ReadFile(path)
	if err := cmp.Or(err, readErr); err != nil {
		return nil, err
	}
	defer a.startCompileProgress()()
	return wasm.New(ctx, code, cmp.Or(a.cacheDir, os.Getenv(cacheDirEnvVar), wasm.CacheDir()))
}

// startCompileProgress prints progress until stop is called. Loading a cached guest is too quick to be reported.
func (a *app) startCompileProgress() (stop func()) {
	start, done := time.Now(), make(chan struct{})
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for wait := 5 * time.Second; ; wait = 20 * time.Second {
			select {
			case <-done:
				return
			case <-time.After(wait):
				fmt.Fprintf(a.stderr, "Compiling WebAssembly to machine code, once per build (%.0fs)\n", time.Since(start).Seconds())
			}
		}
	})
	return func() {
		close(done)
		reporter.Wait()
	}
}

// withPlanRunner calls do with a plan runner. The runner uses the WebAssembly guest unless --native is set.
func (a *app) withPlanRunner(ctx context.Context, do func(simulate swarm.SimulateFunc) error) error {
	if a.workerCount < 1 {
		return usageErrorf("lockstep-sim: --workers %d: must be at least 1", a.workerCount)
	}
	if a.nativeBinaryPath != "" {
		return do(newPlanRunner(host.NativeRunner{BinaryPath: a.nativeBinaryPath}))
	}
	return a.withWasmRunner(ctx, do)
}

// withWasmRunner calls do with a function that runs plans in the guest.
func (a *app) withWasmRunner(ctx context.Context, do func(simulate swarm.SimulateFunc) error) error {
	h, err := a.loadWasmHost(ctx)
	if err != nil {
		return err
	}
	defer h.Close()
	return do(newPlanRunner(h))
}

func newPlanRunner(m checker.Simulator) swarm.SimulateFunc {
	return func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
		return checker.Simulate(ctx, m, p, opts)
	}
}
