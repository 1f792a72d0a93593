package main

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"strings"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
	"lockstep/sim/host"
	"lockstep/sim/swarm"
)

const (
	// nativeBinaryName is the native simulator binary, located next to this executable.
	nativeBinaryName         = "world.test"
	smokeTestVirtualDuration = time.Second
	// smokeTestTimeout is the smoke test's wall-clock timeout. It normally takes under a second.
	smokeTestTimeout = time.Minute
)

// newBugHuntDeps sets up a hunt that runs seeds natively and reproduces failures with guest, and sets
// cfg.NativeBinary. If the native binary is unusable, it prints a notice and uses guest for all runs. It
// returns an error only if ctx is done.
func (a *app) newBugHuntDeps(ctx context.Context, cfg *swarm.Config, guest swarm.SimulateFunc, out io.Writer) (swarm.Deps, error) {
	deps := a.newSwarmDeps(guest, out)
	if program, err := a.findWorkingNativeBinary(ctx); err == nil {
		cfg.NativeBinary = program
		deps.Simulate, deps.SimulateInWasm = newPlanRunner(host.NativeRunner{BinaryPath: program}), guest
	} else if ctx.Err() == nil {
		fmt.Fprintf(out, "running in the guest: %v; `make native` builds a much faster simulator\n", err)
	}
	return deps, ctx.Err()
}

// findWorkingNativeBinary returns the path of the native simulator, or an error if it is unusable.
func (a *app) findWorkingNativeBinary(ctx context.Context) (string, error) {
	program, err := a.findBinary(a.nativeBinaryPath, nativeBinaryName)
	if errors.Is(err, fs.ErrNotExist) {
		return "", errors.New("native simulator not found")
	}
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return "", err
	}
	if info.GoVersion != runtime.Version() {
		return "", fmt.Errorf("%s was built by %s, but this binary was built by %s", program, info.GoVersion, runtime.Version())
	}
	simulate := newPlanRunner(host.NativeRunner{BinaryPath: program})
	idle := plan.Plan{Seed: 1, Settings: plan.DefaultSettings()} // a cluster without clients
	idle.Settings.Duration = smokeTestVirtualDuration
	result, err := simulate(ctx, idle, checker.Options{Timeout: smokeTestTimeout})
	if err == nil && result.Verdict == checker.Crash {
		reason, _, _ := strings.Cut(result.Findings[0].Message, "\n")
		err = errors.New(reason)
	}
	if err != nil {
		return "", fmt.Errorf("%s does not work: %w", program, err)
	}
	return program, nil
}
