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

const (
	// minBackoff and maxBackoff bound the pause before a child is restarted. The pause doubles at
	// each restart, and is reset after the child has run for backoffReset.
	minBackoff = 250 * time.Millisecond
	maxBackoff = 10 * time.Second
	// backoffReset is how long a child must have run for the pause to be reset.
	backoffReset = 30 * time.Second
)

// child is a supervised node process.
type child struct {
	name   string
	layout localcluster.Layout
	// path and args are its command line.
	path string
	args []string
	// output receives its lines.
	output *prefixer
	// say prints a message for the user.
	say func(format string, args ...any)

	mu      sync.Mutex
	process *localcluster.Process
}

// supervise runs the child, and restarts it whenever it ends, until ctx ends. Then it waits for the
// child to end; the caller stops the child with signal. supervise returns early, with the reason,
// if a restart would not help.
func (c *child) supervise(ctx context.Context) error {
	backoff := minBackoff
	for {
		began := time.Now()
		exit, err := c.runOnce(ctx)
		if ctx.Err() != nil {
			c.ended(exit)
			return nil //nolint:nilerr // it was told to stop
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

// ended reports the end of a child that was told to stop. It shows the child's last lines only
// after a failure: nodes that stop together always log that they lost each other.
func (c *child) ended(exit exitcode.Code) {
	if exit != exitcode.OK {
		c.output.release()
	}
	c.say("%s %s", c.name, exit.Meaning())
}

// runOnce starts the child and waits until it has ended. It does not start the child after a stop
// was requested, because nothing would end it.
func (c *child) runOnce(ctx context.Context) (exitcode.Code, error) {
	c.mu.Lock()
	if ctx.Err() != nil {
		c.mu.Unlock()
		return exitcode.OK, nil //nolint:nilerr // it was told to stop
	}
	process, err := localcluster.StartProcess(localcluster.Command{Path: c.path, Args: c.args, Line: c.output.line})
	c.process = process
	c.mu.Unlock()
	if err != nil {
		return exitcode.Failure, err
	}
	<-process.Ended()
	c.mu.Lock()
	c.process = nil
	c.mu.Unlock()
	return exitcode.Code(process.Code()), nil
}

// signal sends sig to the child if it is running.
func (c *child) signal(sig syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process != nil {
		c.process.Signal(sig)
	}
}
