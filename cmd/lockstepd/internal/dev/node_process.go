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

// NodeEnvVar is an environment variable that tells a node that it was started by `lockstepd dev`.
const NodeEnvVar = "LOCKSTEP_DEV_NODE"

const (
	// minRestartBackoff and maxRestartBackoff limit the delay before a child is restarted. The
	// delay doubles with each restart.
	minRestartBackoff    = 250 * time.Millisecond
	maxRestartBackoff    = 10 * time.Second
	uptimeToResetBackoff = 30 * time.Second
)

type nodeProcess struct {
	nodeID     string
	dirLayout  localcluster.DirLayout
	binaryPath string
	args       []string
	output     *linePrefixer
	printf     func(format string, args ...any)

	mu      sync.Mutex
	process *localcluster.Process
}

// supervise runs the child and restarts it whenever it exits. Once ctx is canceled, it waits for the
// child to exit; the caller is responsible for signaling it. If the child fails in a way that a
// restart cannot fix, supervise returns the error.
func (p *nodeProcess) supervise(ctx context.Context) error {
	backoff := minRestartBackoff
	for {
		startedAt := time.Now()
		exit, err := p.runOnce(ctx)
		if ctx.Err() != nil {
			p.reportShutdownExit(exit)
			return nil //nolint:nilerr // shutting down
		}
		if err != nil {
			return err
		}
		if !exit.ShouldRestart() {
			return fmt.Errorf("%s %s", p.nodeID, exit.Description())
		}
		if time.Since(startedAt) > uptimeToResetBackoff {
			backoff = minRestartBackoff
		}
		p.printf("%s %s; restarting it in %v", p.nodeID, exit.Description(), backoff)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(backoff):
		}
		backoff = min(2*backoff, maxRestartBackoff)
	}
}

// reportShutdownExit reports that a child has exited during shutdown. Its final log lines are shown only on
// failure, because nodes that shut down together always log connection errors.
func (p *nodeProcess) reportShutdownExit(exit exitcode.Code) {
	if exit != exitcode.OK {
		p.output.stopBuffering()
	}
	p.printf("%s %s", p.nodeID, exit.Description())
}

// runOnce starts the child and waits for it to exit. It does nothing if ctx is already canceled,
// because a child started that late would miss the shutdown signal.
func (p *nodeProcess) runOnce(ctx context.Context) (exitcode.Code, error) {
	p.mu.Lock()
	if ctx.Err() != nil {
		p.mu.Unlock()
		return exitcode.OK, nil //nolint:nilerr // shutting down
	}
	process, err := localcluster.StartProcess(localcluster.Command{
		Path: p.binaryPath, Args: p.args, Env: []string{NodeEnvVar + "=1"}, OnLine: p.output.writeLine,
	})
	p.process = process
	p.mu.Unlock()
	if err != nil {
		return exitcode.Failure, err
	}
	<-process.ExitedCh()
	p.mu.Lock()
	p.process = nil
	p.mu.Unlock()
	return exitcode.Code(process.ExitCode()), nil
}

func (p *nodeProcess) signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.process != nil {
		p.process.Signal(sig)
	}
}
