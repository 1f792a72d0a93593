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
	// nativeFile is the native simulator binary, located next to this executable.
	nativeFile = "world.test"
	// trialTime is the virtual duration of the native binary's smoke test.
	trialTime = time.Second
	// trialTimeout is the smoke test's wall-clock timeout. It normally takes under a second.
	trialTimeout = time.Minute
)

// huntingDeps sets up a hunt that runs seeds natively and reproduces failures with exact, the
// deterministic runner. If the native binary is unusable, it prints a notice and uses exact for all
// runs. It returns an error only if ctx is done.
func (a *app) huntingDeps(ctx context.Context, exact swarm.SimulateFunc, out io.Writer) (swarm.Deps, error) {
	deps := a.deps(exact, out)
	if fast, err := a.fastRun(ctx); err == nil {
		deps.Simulate, deps.SimulateDeterministic = fast, exact
	} else if ctx.Err() == nil {
		fmt.Fprintf(out, "running in the guest: %v; `make native` builds a much faster simulator\n", err)
	}
	return deps, ctx.Err()
}

// fastRun returns a function that runs plans natively, or an error if the native binary is unusable.
func (a *app) fastRun(ctx context.Context) (swarm.SimulateFunc, error) {
	program, err := a.findProgram(a.native, nativeFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("native simulator not found")
	}
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return nil, err
	}
	if info.GoVersion != runtime.Version() {
		return nil, fmt.Errorf("%s was built by %s, but this binary was built by %s", program, info.GoVersion, runtime.Version())
	}
	play := simulateOn(host.NativeRunner{BinaryPath: program})
	idle := plan.Plan{Seed: 1, Settings: plan.DefaultSettings()} // a cluster without clients
	idle.Settings.Duration = trialTime
	j, err := play(ctx, idle, checker.Options{Timeout: trialTimeout})
	if err == nil && j.Verdict == checker.Crash {
		reason, _, _ := strings.Cut(j.Findings[0].Message, "\n")
		err = errors.New(reason)
	}
	if err != nil {
		return nil, fmt.Errorf("%s does not work: %w", program, err)
	}
	return play, nil
}
