package host

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
)

// Environment variables that NativeRunner sets for its subprocess.
const (
	// NativeArgsEnvVar holds the arguments, separated by spaces.
	NativeArgsEnvVar = "LOCKSTEP_BUBBLE"
	// NativeSeedEnvVar holds the seed, in decimal, for the runtime's randomness and for cryptography.
	NativeSeedEnvVar = "LOCKSTEP_BUBBLE_SEED"
)

// NativeRunner runs each simulation in a native subprocess. It is much faster than wasm.Host, but a run
// repeats exactly only with the same binary and kind of CPU.
//
// Build the binary with `make native`, which patches the Go runtime. Other builds are not deterministic,
// and a paused process that holds a mutex can stop their virtual time forever.
type NativeRunner struct {
	// BinaryPath is the path of package runner's test binary.
	BinaryPath string
}

// Run runs one simulation. If it exits with a status other than 0, the error wraps ErrCrashed.
func (n NativeRunner) Run(ctx context.Context, r RunParams) (Outcome, error) {
	path, err := filepath.Abs(n.BinaryPath) // otherwise a bare file name would be looked up in PATH
	if err != nil {
		return Outcome{}, err
	}
	c := exec.CommandContext(ctx, path, "-test.run=^TestNativeEntryPoint$")
	// Inherit nothing. Even the size of the environment moves heap addresses, and so changes the run.
	c.Env = []string{
		NativeArgsEnvVar + "=" + strings.Join(r.Args, " "), fmt.Sprintf("%s=%d", NativeSeedEnvVar, r.Seed), "GOMAXPROCS=1", "TZ=UTC",
	}
	hash := sha256.New()
	c.Stdin, c.Stdout, c.Stderr = r.Stdin, io.MultiWriter(hash, r.Stdout), r.Stderr
	err = c.Run()
	var outcome Outcome
	hash.Sum(outcome.Digest[:0])
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return outcome, fmt.Errorf("%w: %w", ErrStopped, context.Cause(ctx))
	case errors.As(err, &exit):
		return outcome, fmt.Errorf("%w: %w", ErrCrashed, err)
	}
	return outcome, err
}
