//go:build unix

package dev

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"

	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/internal/localcluster"
)

// EnvNode is an environment variable that tells a node that it was started by `lockstepd dev`.
const EnvNode = "LOCKSTEP_DEV_NODE"

const (
	// minBackoff and maxBackoff limit the delay before a child is restarted. The delay doubles with each restart.
	minBackoff = 250 * time.Millisecond
	maxBackoff = 10 * time.Second
	// backoffReset is how long a child must run before its restart delay is reset.
	backoffReset = 30 * time.Second
)

// child is a supervised node process.
type child struct {
	name   string
	layout localcluster.DirLayout
	path   string
	args   []string
	output *prefixer
	// say prints a message for the user.
	say func(format string, args ...any)

	mu      sync.Mutex
	process *localcluster.Process
}

// supervise runs the child and restarts it whenever it exits. Once ctx is canceled, it waits for the
// child to exit; the caller is responsible for signaling it. If the child fails in a way that a
// restart cannot fix, supervise returns the error.
func (c *child) supervise(ctx context.Context) error {
	backoff := minBackoff
	for {
		began := time.Now()
		exit, err := c.runOnce(ctx)
		if ctx.Err() != nil {
			c.ended(exit)
			return nil //nolint:nilerr // shutting down
		}
		if err != nil {
			return err
		}
		if !exit.Restart() {
			return fmt.Errorf("%s %s", c.name, exit.Meaning())
		}
		if time.Since(began) > backoffReset {
			backoff = minBackoff
		}
		c.say("%s %s; restarting it in %v", c.name, exit.Meaning(), backoff)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(backoff):
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// ended reports that a child has exited during shutdown. Its final log lines are shown only on
// failure, because nodes that shut down together always log connection errors.
func (c *child) ended(exit exitcode.Code) {
	if exit != exitcode.OK {
		c.output.release()
	}
	c.say("%s %s", c.name, exit.Meaning())
}

// runOnce starts the child and waits for it to exit. It does nothing if ctx is already canceled,
// because a child started that late would miss the shutdown signal.
func (c *child) runOnce(ctx context.Context) (exitcode.Code, error) {
	c.mu.Lock()
	if ctx.Err() != nil {
		c.mu.Unlock()
		return exitcode.OK, nil //nolint:nilerr // shutting down
	}
	process, err := localcluster.StartProcess(localcluster.Command{
		Path: c.path, Args: c.args, Env: []string{EnvNode + "=1"}, OnLine: c.output.line,
	})
	c.process = process
	c.mu.Unlock()
	if err != nil {
		return exitcode.Failure, err
	}
	<-process.Exited()
	c.mu.Lock()
	c.process = nil
	c.mu.Unlock()
	return exitcode.Code(process.ExitCode()), nil
}

// signal sends sig to the child if it is running.
func (c *child) signal(sig syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process != nil {
		c.process.Signal(sig)
	}
}
