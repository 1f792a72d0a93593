package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"lockstep/chaos/plan"
	"lockstep/cmd/internal/cmdline"
	"lockstep/linearizability/history"
	"lockstep/sim/checker"
	"lockstep/sim/regression"
	"lockstep/sim/swarm"
)

// General exit codes. See checker.Verdict.ExitCode for the verdict exit codes.
const (
	exitFailure      = 1
	exitUsage        = 64
	exitFileNotFound = 66
	exitInterrupted  = 130
)

// usageErrorf returns a usage error. The message must start with the command name.
func usageErrorf(format string, args ...any) error {
	return cmdline.UsageError{Err: fmt.Errorf(format, args...)}
}

// verdictError sets the exit code for a verdict that has already been printed.
type verdictError checker.Verdict

func (e verdictError) Error() string { return "verdict " + checker.Verdict(e).String() }

// verdictToError converts a verdict into an error; OK becomes nil.
func verdictToError(v checker.Verdict) error {
	if v == checker.OK {
		return nil
	}
	return verdictError(v)
}

// errUnexpectedResult is returned when a mutant was not caught, or a plan did not have
// its expected result.
var errUnexpectedResult = errors.New("check failed")

// reportError prints the error, unless it was already printed, and returns the exit code.
func reportError(w io.Writer, err error) int {
	var verdict verdictError
	var usageErr cmdline.UsageError
	var damage *history.CorruptLineError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &verdict):
		return checker.Verdict(verdict).ExitCode()
	case errors.As(err, &usageErr):
		fmt.Fprintln(w, err) // the message begins with the command
		return exitUsage
	}
	fmt.Fprintf(w, "lockstep-sim: %v\n", err)
	switch {
	case errors.Is(err, context.Canceled):
		return exitInterrupted
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, errNoWasmGuest):
		return exitFileNotFound
	case errors.Is(err, plan.ErrInvalid), errors.Is(err, swarm.ErrInvalidConfig),
		errors.Is(err, regression.ErrUnknownMark), errors.As(err, &damage):
		return exitUsage
	}
	return exitFailure
}
