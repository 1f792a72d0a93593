//go:build unix

package harness

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/internal/localcluster"
)

const outputPollInterval = 2 * time.Millisecond

// Process is a child process with captured output. It is killed when the test finishes.
type Process struct {
	process *localcluster.Process
	name    string

	mu          sync.Mutex
	outputLines []string
}

// Command describes the program to start.
type Command = localcluster.Command

// StartProcess starts a process and reads its standard output and standard error.
func StartProcess(t testing.TB, c Command) *Process {
	t.Helper()
	p := &Process{name: c.Path}
	c.OnLine = func(line []byte) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.outputLines = append(p.outputLines, strings.TrimRight(string(line), "\n"))
	}
	var err error
	p.process, err = localcluster.StartProcess(c)
	require.NoError(t, err)
	t.Cleanup(func() { p.Kill(t) })
	return p
}

// Signal sends a signal to the process, but not to its group.
func (p *Process) Signal(t testing.TB, sig syscall.Signal) {
	t.Helper()
	require.NoError(t, syscall.Kill(p.Pid(), sig))
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill(t testing.TB) {
	t.Helper()
	p.process.Signal(syscall.SIGKILL)
	p.Wait(t)
}

// SendLine writes a line to the process's standard input.
func (p *Process) SendLine(line string) { p.process.WriteStdin([]byte(line + "\n")) }

// Wait waits for the process to exit and returns its exit code.
func (p *Process) Wait(t testing.TB) int {
	t.Helper()
	p.pollUntil(t, time.Minute, "ended", p.Exited)
	return p.process.ExitCode()
}

// WaitLineWithPrefix waits for a line that begins with the prefix and returns the rest of it.
func (p *Process) WaitLineWithPrefix(t testing.TB, prefix string) string {
	t.Helper()
	var rest string
	p.pollUntil(t, 30*time.Second, fmt.Sprintf("printed a line that begins with %q", prefix), func() bool {
		for _, l := range p.Lines() {
			if after, ok := strings.CutPrefix(l, prefix); ok {
				rest = after
				return true
			}
		}
		return false
	})
	return rest
}

// WaitExactLine waits for the process to print line. It returns false if the process exits first.
func (p *Process) WaitExactLine(t testing.TB, line string) (printed bool) {
	t.Helper()
	p.pollUntil(t, 30*time.Second, fmt.Sprintf("printed %q, or ended", line), func() bool {
		exited := p.Exited()
		printed = slices.Contains(p.Lines(), line)
		return printed || exited
	})
	return printed
}

// Lines returns all lines printed so far.
func (p *Process) Lines() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.outputLines...)
}

// Output returns all output so far.
func (p *Process) Output() string { return strings.Join(p.Lines(), "\n") }

// Pid returns the process ID.
func (p *Process) Pid() int { return p.process.Pid() }

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.process.ExitedCh():
		return true
	default:
		return false
	}
}

func (p *Process) pollUntil(t testing.TB, timeout time.Duration, what string, done func() bool) {
	t.Helper()
	// Limit attempts rather than elapsed time to tolerate a busy machine.
	for range int(timeout / outputPollInterval) {
		exited := p.Exited()
		if done() {
			return
		}
		if exited {
			require.Failf(t, "process ended", "%s ended and never %s; it printed:\n%s", p.name, what, p.Output())
		}
		time.Sleep(outputPollInterval)
	}
	require.Failf(t, "too slow", "%s has not %s within %v; it printed:\n%s", p.name, what, timeout, p.Output())
}
