package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// workerTimeout is how long a worker may take to finish a load after its deadline, or to exit.
const workerTimeout = 30 * time.Second

// workerHost is a service that workers can connect to.
type workerHost interface {
	// workerEnv returns the environment variables that point a worker at the current leader.
	workerEnv(ctx context.Context) ([]string, error)
}

// worker is a process with one client, whose source is in the workers directory. It uses ZooKeeper or
// NATS if the ZOOKEEPER or NATS variable has an address, and Lockstep otherwise.
//
// Each line of its input is a load: "DURATION_MS HOLD_MS PATH...". The worker starts one caller per
// path, which runs acquire/release cycles until the duration has passed, and at least one. It then
// prints a line of JSON with one array per caller. For each cycle, the array has the time at which the
// acquire returned and the time at which the release began. Times are microseconds of CLOCK_MONOTONIC,
// which all processes share. The worker exits at the end of its input, or at the first error.
type worker struct {
	cmd    *exec.Cmd
	input  io.WriteCloser
	output *bufio.Reader
}

type workerLoad struct {
	duration, holdTime time.Duration
	paths              []string
}

// lockHold is the interval in which a caller held its lock, on the monotonic clock.
type lockHold struct {
	worker                 *worker
	caller                 int
	acquiredAt, releasedAt time.Duration
}

func readMonotonicClock() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // always available on Linux
	return time.Duration(t.Nano())
}

// startWorker starts a process. The caller must call stop, unless there is an error.
func startWorker(ctx context.Context, args, env []string) (*worker, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	// The user's own settings must not send the load to another cluster.
	inherited := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "LOCKSTEP_") || strings.HasPrefix(variable, "ZOOKEEPER=") || strings.HasPrefix(variable, "NATS=")
	})
	cmd.Env, cmd.Stderr = append(inherited, env...), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &worker{cmd, input, bufio.NewReader(output)}, nil
}

// killAfter kills a worker that hangs, unless the returned timer is stopped in time.
func (w *worker) killAfter(d time.Duration) *time.Timer {
	return time.AfterFunc(d, func() { _ = w.cmd.Process.Kill() })
}

func (w *worker) stop() error {
	defer w.killAfter(workerTimeout).Stop()
	_ = w.input.Close() // the worker may have exited already
	if err := w.cmd.Wait(); err != nil {
		return fmt.Errorf("worker %v: %w", w.cmd.Args, err)
	}
	return nil
}

// runLoad returns one hold for each cycle.
func (w *worker) runLoad(load workerLoad) ([]lockHold, error) {
	defer w.killAfter(load.duration + workerTimeout).Stop()
	_, err := fmt.Fprintln(w.input, load.duration.Milliseconds(), load.holdTime.Milliseconds(), strings.Join(load.paths, " "))
	if err != nil {
		return nil, err
	}
	line, err := w.output.ReadBytes('\n')
	if err != nil {
		return nil, fmt.Errorf("the worker failed or timed out: %w", err)
	}
	var timesByCaller [][]time.Duration
	if err := json.Unmarshal(line, &timesByCaller); err != nil {
		return nil, fmt.Errorf("invalid worker output %.80q: %w", line, err)
	}
	var holds []lockHold
	for caller, times := range timesByCaller {
		for pair := range slices.Chunk(times, 2) {
			holds = append(holds, lockHold{w, caller, pair[0] * time.Microsecond, pair[1] * time.Microsecond})
		}
	}
	return holds, nil
}

// findHandoffs takes all holds of one lock. For each change of holder, it returns the time from the start
// of the release until the next acquire returned. It fails if two holds overlap.
func findHandoffs(holds []lockHold) ([]time.Duration, error) {
	slices.SortFunc(holds, func(a, b lockHold) int { return cmp.Compare(a.acquiredAt, b.acquiredAt) })
	var latencies []time.Duration
	for i := 1; i < len(holds); i++ {
		previous, next := holds[i-1], holds[i]
		latency := next.acquiredAt - previous.releasedAt
		if latency < 0 {
			return nil, fmt.Errorf("two callers held the lock at once: one acquired it %v before the other released it", -latency)
		}
		if next.worker != previous.worker || next.caller != previous.caller {
			latencies = append(latencies, latency)
		}
	}
	if len(latencies) == 0 {
		return nil, errors.New("the lock never passed to another caller")
	}
	return latencies, nil
}
