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
	guestVariable = "LOCKSTEP_GUEST"
	cacheVariable = "LOCKSTEP_SIM_CACHE"
	guestFile     = "guest.wasm"
)

var errNoGuest = errors.New("WebAssembly guest not found")

// findProgram returns path, which defaults to file in the executable's directory. It returns an error
// if the file does not exist.
func (a *app) findProgram(path, file string) (string, error) {
	if path == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		if a.needsMutants {
			file = filepath.Join("mutants", file)
		}
		path = filepath.Join(filepath.Dir(self), file)
	}
	_, err := os.Stat(path)
	return path, err
}

// host loads the WebAssembly guest, compiling it if it is not cached.
func (a *app) host(ctx context.Context) (*wasm.Host, error) {
	path, err := a.findProgram(cmp.Or(a.guest, os.Getenv(guestVariable)), guestFile)
	if errors.Is(err, fs.ErrNotExist) {
		target := "guest"
		if a.needsMutants {
			target = "mutant-guest"
		}
		return nil, fmt.Errorf("%w: %s; run `make %s`, or set its path with --guest or %s", errNoGuest, path, target, guestVariable)
	}
	code, unread := os.ReadFile(path)
	if err := cmp.Or(err, unread); err != nil {
		return nil, err
	}
	defer a.reportCompiling()()
	return wasm.New(ctx, code, cmp.Or(a.cache, os.Getenv(cacheVariable), wasm.CacheDir()))
}

// reportCompiling prints progress until stop is called. Loading a cached guest is too quick to be reported.
func (a *app) reportCompiling() (stop func()) {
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

// withRunner calls do with a plan runner. The runner uses the WebAssembly guest unless --native is set.
func (a *app) withRunner(ctx context.Context, do func(play swarm.SimulateFunc) error) error {
	if a.workers < 1 {
		return usage("lockstep-sim: --workers %d: must be at least 1", a.workers)
	}
	if a.native != "" {
		return do(simulateOn(host.NativeRunner{BinaryPath: a.native}))
	}
	return a.withGuest(ctx, do)
}

// withGuest calls do with a function that runs plans deterministically in the guest.
func (a *app) withGuest(ctx context.Context, do func(play swarm.SimulateFunc) error) error {
	h, err := a.host(ctx)
	if err != nil {
		return err
	}
	defer h.Close()
	return do(simulateOn(h))
}

func simulateOn(m checker.Simulator) swarm.SimulateFunc {
	return func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
		return checker.Simulate(ctx, m, p, opts)
	}
}
