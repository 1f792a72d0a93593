package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// BubbleVariable is the environment variable that holds the world's arguments in a process started
// by Native.
const BubbleVariable = "LOCKSTEP_BUBBLE"

// Native runs the simulated world as native code, in one process for each run. It is many times
// faster than a Host, but the order in which goroutines run varies. A run therefore has no digest
// and cannot be repeated exactly, and a failing plan may pass the next time. Use Native to search
// through many runs, and a Host to investigate what it finds. The program must be built by make
// native: in any other build, virtual time stands still while a goroutine waits for a mutex, and a
// paused simulated process may hold one forever.
type Native struct {
	// Program is the path of package runner's test binary.
	Program string
}

// Run runs the world once; see Host.Run.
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
