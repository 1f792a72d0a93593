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
	// nativeFile is the simulation compiled for this machine, beside this program.
	nativeFile = "world.test"
	// trialTime is the virtual time of the run that shows whether the native program works.
	trialTime = time.Second
	// trialTimeout bounds the real time of that run, which takes a fraction of a second.
	trialTimeout = time.Minute
)

// huntingDeps returns the dependencies of a hunt. The hunt plays natively, and with exact what it
// finds. If the native program cannot be used, huntingDeps says so, and the hunt plays everything
// with exact. It fails only if ctx ends.
func (a *app) huntingDeps(ctx context.Context, exact swarm.Simulate, out io.Writer) (swarm.Deps, error) {
	deps := a.deps(exact, out)
	if fast, err := a.fastRun(ctx); err == nil {
		deps.Simulate, deps.Exact = fast, exact
	} else if ctx.Err() == nil {
		fmt.Fprintf(out, "running in the guest: %v; `make native` builds a program that is several times as fast\n", err)
	}
	return deps, ctx.Err()
}

// fastRun returns a function that runs plans natively. An error says why the native program cannot
// be used.
func (a *app) fastRun(ctx context.Context) (swarm.Simulate, error) {
	program, err := a.findProgram(a.native, nativeFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("there is no native program")
	}
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return nil, err
	}
	if info.GoVersion != runtime.Version() {
		return nil, fmt.Errorf("%s was built by %s, and this program by %s", program, info.GoVersion, runtime.Version())
	}
	play := simulateOn(host.Native{Program: program})
	idle := plan.Plan{Seed: 1, Settings: plan.DefaultSettings()} // a cluster without clients
	idle.Settings.Duration = trialTime
	j, err := play(ctx, idle, checker.Options{Timeout: trialTimeout})
	if err == nil && j.Verdict == checker.Crash {
		reason, _, _ := strings.Cut(j.Findings[0].Says, "\n")
		err = errors.New(reason)
	}
	if err != nil {
		return nil, fmt.Errorf("%s does not work: %w", program, err)
	}
	return play, nil
}
