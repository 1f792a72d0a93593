package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// NativeArgsEnvVar is the environment variable that NativeRunner uses to pass arguments to its subprocess.
const NativeArgsEnvVar = "LOCKSTEP_BUBBLE"

// NativeRunner runs each simulation in a native subprocess. It is much faster than wasm.Host, but
// goroutine scheduling is nondeterministic, so runs have no digest and failures may not reproduce. Use
// NativeRunner to search for failures and wasm.Host to debug them.
//
// Build the binary with `make native`. In other builds, a paused process that holds a mutex can stop
// virtual time forever.
type NativeRunner struct {
	// BinaryPath is the path of package runner's test binary.
	BinaryPath string
}

// Run runs one simulation. If it exits with a status other than 0, the error wraps ErrCrashed.
func (n NativeRunner) Run(ctx context.Context, r RunParams) (Outcome, error) {
	c := exec.CommandContext(ctx, n.BinaryPath, "-test.run=^TestNativeEntryPoint$")
	c.Env = append(os.Environ(), NativeArgsEnvVar+"="+strings.Join(r.Args, " "), "GOMAXPROCS=1")
	c.Stdin, c.Stdout, c.Stderr = r.Stdin, r.Stdout, r.Stderr
	err := c.Run()
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return Outcome{}, fmt.Errorf("%w: %w", ErrStopped, context.Cause(ctx))
	case errors.As(err, &exit):
		return Outcome{}, fmt.Errorf("%w: %w", ErrCrashed, err)
	}
	return Outcome{}, err
}
