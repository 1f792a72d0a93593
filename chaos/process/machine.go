//go:build unix

package process

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/localcluster"
	"lockstep/linearizability/history"
)

// machine holds the state that survives process restarts, such as the network address and disk.
type machine struct {
	name    string
	cluster *Cluster

	// Guarded by cluster.mu.
	childProcess *localcluster.Process
	// incarnation is the number of processes started on this machine so far.
	incarnation int
	// logStartOffset is the log file offset at which the current process started.
	logStartOffset int64
	paused         bool
	stopRequested  bool
}

const (
	sigstopTimeout      = time.Second
	sigstopPollInterval = 200 * time.Microsecond
)

// pause freezes the process. The caller must hold cluster.mu.
func (m *machine) pause() {
	if m.childProcess == nil || m.paused {
		return
	}
	m.paused = true
	m.childProcess.Signal(syscall.SIGSTOP)
	m.cluster.recordProcessTransition(m.name, history.ProcessPaused, "")
}

func waitForSigstop(c *localcluster.Process, clock clockwork.Clock) {
	for waited := time.Duration(0); !allThreadsStopped(c.Pid()) && waited < sigstopTimeout; waited += sigstopPollInterval {
		clock.Sleep(sigstopPollInterval)
	}
}

// resume continues the process. The caller must hold cluster.mu.
func (m *machine) resume() {
	if m.childProcess == nil || !m.paused {
		return
	}
	m.paused = false
	m.cluster.recordProcessTransition(m.name, history.ProcessResumed, "")
	m.childProcess.Signal(syscall.SIGCONT)
}

// detachProcess detaches and returns the process. The caller must hold cluster.mu.
func (m *machine) detachProcess() *localcluster.Process {
	c := m.childProcess
	m.childProcess = nil
	m.paused = false
	m.stopRequested = false
	return c
}

// kill kills the process and records the reason. The caller must hold cluster.mu.
func (m *machine) kill(reason string) {
	if m.childProcess == nil {
		return
	}
	m.detachProcess().Kill()
	m.cluster.recordProcessTransition(m.name, history.ProcessCrashed, reason)
}

// killWithoutRecording kills the process during teardown without recording an event. The caller
// must hold cluster.mu.
func (m *machine) killWithoutRecording() {
	if m.childProcess != nil {
		m.detachProcess().Kill()
	}
}

// startProcess calls onExit if the process exits without being killed, with its exit code and whether a
// stop was requested. Both startProcess and onExit execute with cluster.mu held.
func (m *machine) startProcess(cmd localcluster.Command, onExit func(code int, stopping bool)) error {
	cluster := m.cluster
	log, err := os.OpenFile(cluster.pathInRunDir("logs", m.name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("process: %w", err)
	}
	defer log.Close()
	m.logStartOffset, err = log.Seek(0, io.SeekEnd)
	if err != nil {
		return fmt.Errorf("process: %w", err)
	}
	cluster.recordProcessTransition(m.name, history.ProcessStarted, "")
	cmd.Stderr = log
	child, err := localcluster.StartProcess(cmd)
	if err != nil {
		return fmt.Errorf("process: start %s: %w", m.name, err)
	}
	m.childProcess = child
	cluster.supervisorWG.Go(func() {
		<-child.ExitedCh()
		cluster.mu.Lock()
		defer cluster.mu.Unlock()
		if stopping := m.stopRequested; m.childProcess == child {
			onExit(m.detachProcess().ExitCode(), stopping)
		}
	})
	return nil
}

// recordHalt records a process's exit code. The caller must hold cluster.mu.
func (m *machine) recordHalt(code int, expected bool) {
	reason := m.exitReasonFromLog(code)
	m.cluster.recordProcessTransition(m.name, history.ProcessHalted, reason)
	if !expected {
		m.cluster.unexpectedExits = append(m.cluster.unexpectedExits, fmt.Sprintf("%s exited with code %d: %s", m.name, code, reason))
	}
}

// exitReasonFromLog returns the end of the last process's log. The caller must hold cluster.mu.
func (m *machine) exitReasonFromLog(code int) string {
	text, err := os.ReadFile(m.cluster.pathInRunDir("logs", m.name))
	if err != nil {
		return err.Error()
	}
	text = text[min(m.logStartOffset, int64(len(text))):]
	lines := strings.Split(strings.TrimSpace(string(bytes.ToValidUTF8(text, nil))), "\n")
	for _, l := range slices.Backward(lines) {
		if strings.Contains(l, "has halted: ") || strings.HasPrefix(l, "panic: ") || strings.HasPrefix(l, "fatal error: ") {
			return l
		}
	}
	return fmt.Sprintf("exit code %d: %s", code, lines[len(lines)-1])
}
