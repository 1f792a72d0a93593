//go:build unix

package lockedjob

import (
	"bufio"
	"context"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// fakeValidity is a GrantValidity with an adjustable deadline. Shell startup can be slow, so tests keep the
// deadline far away until the command is running.
type fakeValidity struct {
	deadlineOffset atomic.Int64
	readCount      atomic.Int64
	createdAt      time.Time
	ctx            context.Context
}

func newFakeValidity(t *testing.T, d time.Duration) *fakeValidity {
	t.Helper()
	b := &fakeValidity{createdAt: time.Now(), ctx: t.Context()}
	b.deadlineOffset.Store(int64(d))
	return b
}

func (v *fakeValidity) setRemaining(d time.Duration) {
	v.deadlineOffset.Store(int64(time.Since(v.createdAt) + d))
}

func (v *fakeValidity) awaitDeadlineRead(t *testing.T) {
	t.Helper()
	before := v.readCount.Load()
	require.Eventually(t, func() bool { return v.readCount.Load() > before }, time.Minute, time.Millisecond)
}

func (v *fakeValidity) HeldUntil() time.Time {
	defer v.readCount.Add(1)
	return v.createdAt.Add(time.Duration(v.deadlineOffset.Load()))
}

func (v *fakeValidity) Held() bool               { return time.Now().Before(v.HeldUntil()) }
func (v *fakeValidity) Context() context.Context { return v.ctx }

type runningJob struct {
	stdout     *bufio.Reader
	outcomeCh  chan Outcome
	exitTimeCh chan time.Time
}

func startScript(t *testing.T, validity GrantValidity, window time.Duration, script string) runningJob {
	t.Helper()
	return startScriptWithConfig(t, validity,
		Config{ValidityWindow: window, DescribeLoss: func() string { return "time is up" }, Notef: t.Logf}, script)
}

func startScriptWithConfig(t *testing.T, validity GrantValidity, cfg Config, script string) runningJob {
	t.Helper()
	path, err := LookPath("sh")
	require.NoError(t, err)
	in, err := os.Open(os.DevNull)
	require.NoError(t, err)
	out, w, err := os.Pipe()
	require.NoError(t, err)
	r := runningJob{bufio.NewReader(out), make(chan Outcome, 1), make(chan time.Time, 1)}
	go func() {
		outcome, err := Run(
			Command{Path: path, Args: []string{"sh", "-c", script}, Env: os.Environ(), StdioFiles: [3]*os.File{in, w, os.Stderr}},
			validity, cfg)
		r.exitTimeCh <- time.Now()
		assert.NoError(t, err)
		w.Close()
		r.outcomeCh <- outcome
	}()
	t.Cleanup(func() {
		in.Close()
		out.Close()
	})
	return r
}

// awaitReady waits for the command's first line, which reports that it is running.
func (r runningJob) awaitReady(t *testing.T) {
	t.Helper()
	line, err := r.stdout.ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "ready\n", line)
}

func TestCommandExitCode(t *testing.T) {
	for _, c := range []struct {
		name, script string
		want         int
	}{
		{"success", "true", 0}, {"failure", "exit 42", 42},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := startScript(t, newFakeValidity(t, time.Hour), time.Minute, c.script)
			assert.Equal(t, Outcome{ExitCode: c.want}, <-r.outcomeCh)
		})
	}
}

func TestCommandTerminatedBySignal(t *testing.T) {
	r := startScript(t, newFakeValidity(t, time.Hour), time.Minute, "kill -KILL $$")
	assert.Equal(t, Outcome{ExitCode: 137, Signal: syscall.SIGKILL}, <-r.outcomeCh)
}

func TestSIGTERMSentWithQuarterOfWindowLeft(t *testing.T) {
	const window = time.Minute
	validity := newFakeValidity(t, time.Hour)
	r := startScript(t, validity, window, `trap 'echo stopping; exit 9' TERM; echo ready; while :; do sleep 0.05; done`)
	r.awaitReady(t)
	validity.setRemaining(window/4 + 300*time.Millisecond)
	assert.Equal(t, Outcome{ExitCode: 9, LockLost: true}, <-r.outcomeCh)
	left := validity.HeldUntil().Sub(<-r.exitTimeCh)
	assert.Positive(t, left, "it ended after validity")
	assert.LessOrEqual(t, left, window/4, "it was told too early")
	all, err := io.ReadAll(r.stdout)
	require.NoError(t, err)
	assert.Equal(t, "stopping\n", string(all))
}

// The command and its children ignore SIGTERM, but must all be killed before the grant expires.
func TestAllProcessesKilledBeforeGrantExpires(t *testing.T) {
	validity := newFakeValidity(t, time.Hour)
	r := startScript(t, validity, time.Minute, `trap '' TERM; sh -c "trap '' TERM; while :; do sleep 0.05; done" & echo $!; wait; wait`)
	line, err := r.stdout.ReadString('\n')
	require.NoError(t, err)
	grandchild, err := strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)
	validity.setRemaining(2 * time.Second)
	outcome := <-r.outcomeCh
	assert.True(t, outcome.LockLost)
	assert.Equal(t, 128+9, outcome.ExitCode)
	assert.True(t, (<-r.exitTimeCh).Before(validity.HeldUntil()), "it ended after validity")
	require.Eventually(t, func() bool { return !isProcessRunning(grandchild) }, 5*time.Second, time.Millisecond)
}

// The command keeps running past the original deadline.
func TestRenewalKeepsJobRunning(t *testing.T) {
	const window = 3 * time.Second
	validity := newFakeValidity(t, time.Hour)
	r := startScript(t, validity, window, `echo ready; sleep 3.5`)
	r.awaitReady(t)
	validity.setRemaining(window)
	validity.awaitDeadlineRead(t)
	validity.setRemaining(time.Hour)
	assert.Equal(t, Outcome{}, <-r.outcomeCh)
}

// If opening the session was slow, the grant is close to expiring until the next heartbeat.
func TestStartWaitsForRenewalNearExpiry(t *testing.T) {
	validity := newFakeValidity(t, 15*time.Second)
	r := startScript(t, validity, time.Minute, `echo ready`)
	for range 10 {
		validity.awaitDeadlineRead(t)
	}
	validity.setRemaining(time.Hour)
	assert.Equal(t, Outcome{}, <-r.outcomeCh)
}

func TestSignalBeforeStartPreventsCommand(t *testing.T) {
	validity := newFakeValidity(t, time.Minute)
	r := startScript(t, validity, time.Hour, `echo ready`)
	validity.awaitDeadlineRead(t)
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	assert.Equal(t, Outcome{ExitCode: 143, Signal: syscall.SIGTERM}, <-r.outcomeCh)
	_, err := r.stdout.ReadString('\n')
	assert.ErrorIs(t, err, io.EOF, "the command has not started")
}

func TestSuddenLockLossKillsCommand(t *testing.T) {
	validity := newFakeValidity(t, time.Hour)
	ctx, cancel := context.WithCancel(t.Context())
	validity.ctx = ctx
	r := startScript(t, validity, time.Hour, `echo ready; sleep 600`)
	r.awaitReady(t)
	validity.deadlineOffset.Store(0)
	cancel()
	assert.Equal(t, Outcome{ExitCode: 137, Signal: syscall.SIGKILL, LockLost: true}, <-r.outcomeCh)
}

func TestRevokedCommandIsSignaledThenKilled(t *testing.T) {
	for _, c := range []struct {
		name, script string
		yield        time.Duration
		want         Outcome
	}{
		{"stops", `trap 'echo stopping; exit 9' TERM; echo ready; while :; do sleep 0.05; done`, time.Minute, Outcome{
			ExitCode: 9, LockLost: true,
		}},
		{"goes on", `trap '' TERM; echo ready; while :; do sleep 0.05; done`, 2 * time.Second, Outcome{
			ExitCode: 137, Signal: syscall.SIGKILL, LockLost: true,
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			revoked := make(chan struct{})
			r := startScriptWithConfig(t, newFakeValidity(t, time.Hour),
				Config{ValidityWindow: time.Minute, DescribeLoss: func() string {
					return "time is up"
				}, Notef: t.Logf, RevokedCh: revoked, RevokeGrace: c.yield},
				c.script)
			r.awaitReady(t)
			began := time.Now()
			close(revoked)
			assert.Equal(t, c.want, <-r.outcomeCh)
			if c.want.Signal == syscall.SIGKILL {
				assert.GreaterOrEqual(t, (<-r.exitTimeCh).Sub(began), c.yield, "it was killed too early")
			}
		})
	}
}

func TestBackgroundProcessesAreKilled(t *testing.T) {
	r := startScript(t, newFakeValidity(t, time.Hour), time.Minute, `sleep 600 >/dev/null & echo $!`)
	line, err := r.stdout.ReadString('\n')
	require.NoError(t, err)
	background, err := strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)
	assert.Equal(t, Outcome{}, <-r.outcomeCh)
	require.Eventually(t, func() bool { return !isProcessRunning(background) }, 5*time.Second, time.Millisecond)
}

func TestSignalsAreForwarded(t *testing.T) {
	r := startScript(t, newFakeValidity(t, time.Hour), time.Minute, `trap 'exit 5' USR1; echo ready; while :; do sleep 0.05; done`)
	r.awaitReady(t)
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGUSR1))
	assert.Equal(t, Outcome{ExitCode: 5}, <-r.outcomeCh)
}

func TestDoesNotStartWithoutValidity(t *testing.T) {
	outcome, err := Run(Command{}, newFakeValidity(t, -time.Second), Config{Notef: t.Logf})
	require.Error(t, err)
	assert.True(t, outcome.LockLost)
}

func TestLookPath(t *testing.T) {
	_, err := LookPath("no-such-command-anywhere")
	require.ErrorIs(t, err, NotFoundError("no-such-command-anywhere"))
	file := t.TempDir() + "/plain"
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err = LookPath(file)
	require.ErrorIs(t, err, ErrNotExecutable)
}

// With the default TTL of 30 s, a command must survive a 10 s network outage. In the worst case, the
// outage starts just before a heartbeat (sent every 6 s) and reconnecting takes 4 s.
func TestShortOutageDoesNotStopCommand(t *testing.T) {
	const window = 27 * time.Second
	act, _ := newStopSchedule(window).nextAction(true, window-(6+10+4)*time.Second, false)
	assert.Equal(t, stopActionNone, act)
}

func TestStopScheduleNextAction(t *testing.T) {
	p := newStopSchedule(8 * time.Second)
	for _, c := range []struct {
		name      string
		held      bool
		remaining time.Duration
		warned    bool
		want      stopAction
		next      time.Duration
	}{
		{"fresh", true, 8 * time.Second, false, stopActionNone, ValidityCheckInterval},
		{"just above a quarter", true, 2*time.Second + time.Millisecond, false, stopActionNone, time.Millisecond},
		{"a quarter", true, 2 * time.Second, false, stopActionTerminate, ValidityCheckInterval},
		{"warned already", true, 1500 * time.Millisecond, true, stopActionNone, ValidityCheckInterval},
		{"shortly before the kill", true, 1010 * time.Millisecond, true, stopActionNone, 10 * time.Millisecond},
		{"margin reached", true, time.Second, true, stopActionKill, 0},
		{"over", false, -time.Second, false, stopActionKill, 0},
		{"not held though time remains", false, 6 * time.Second, false, stopActionKill, 0},
		{"renewed after a warning", true, 6 * time.Second, true, stopActionNone, ValidityCheckInterval},
	} {
		t.Run(c.name, func(t *testing.T) {
			act, next := p.nextAction(c.held, c.remaining, c.warned)
			assert.Equal(t, c.want, act)
			assert.Equal(t, c.next, next)
		})
	}
}

// isProcessRunning reports whether the process is running. It returns false for zombies.
func isProcessRunning(pid int) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(after, "Z")
}
