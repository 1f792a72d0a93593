package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// BubbleVariable is the environment variable that Native uses to pass arguments to its subprocess.
const BubbleVariable = "LOCKSTEP_BUBBLE"

// Native runs each simulation in a native subprocess. It is much faster than wasm.Host, but
// goroutine scheduling is nondeterministic, so runs have no digest and failures may not reproduce. Use
// Native to search for failures and wasm.Host to debug them.
//
// Build the binary with `make native`. In other builds, a paused process that holds a mutex can stop
// virtual time forever.
type Native struct {
	// Program is the path of package runner's test binary.
	Program string
}

// Run runs one simulation. If it exits with a status other than 0, the error wraps ErrCrashed.
func (n Native) Run(ctx context.Context, r Run) (Outcome, error) {
	c := exec.CommandContext(ctx, n.Program, "-test.run=^TestBubble$")
	c.Env = append(os.Environ(), BubbleVariable+"="+strings.Join(r.Args, " "), "GOMAXPROCS=1")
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
