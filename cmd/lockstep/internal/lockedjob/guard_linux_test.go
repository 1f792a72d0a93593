package lockedjob

import (
	"fmt"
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

func TestKilledGuardIsReported(t *testing.T) {
	var messages []string
	notef := func(format string, args ...any) { messages = append(messages, fmt.Sprintf(format, args...)) }
	r := startScriptWithConfig(t, newFakeValidity(t, time.Hour), Config{ValidityWindow: time.Minute, Notef: notef},
		`trap 'kill -KILL $PPID' USR1; echo ready; while :; do sleep 0.05; done`)
	r.awaitReady(t)
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGUSR1)) // Run forwards it once the command has started
	assert.Equal(t, Outcome{ExitCode: 137, Signal: syscall.SIGKILL, LockLost: true}, <-r.outcomeCh)
	assert.Equal(t, []string{"the guard process was killed, which also killed the command"}, messages)
}

// blockingValidity is a GrantValidity that can block its caller after a given number of checks.
type blockingValidity struct {
	*fakeValidity
	checkGate atomic.Pointer[chan struct{}]
}

func (v *blockingValidity) Held() bool {
	if checkGate := v.checkGate.Load(); checkGate != nil {
		<-*checkGate
	}
	return v.fakeValidity.Held()
}

// The guard must be notified when the deadline moves earlier, so that it can kill the command if
// lockstep is stalled.
func TestGuardGetsValidityDeadline(t *testing.T) {
	validity := &blockingValidity{fakeValidity: newFakeValidity(t, time.Hour)}
	r := startScript(t, validity, 8*time.Second, `trap '' TERM; echo $$; while :; do sleep 0.05; done`)
	line, err := r.stdout.ReadString('\n')
	require.NoError(t, err)
	command, err := strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)

	checkGate := make(chan struct{})
	validity.checkGate.Store(&checkGate)
	validity.setRemaining(4 * time.Second)
	for range 3 { // the first check may already be in progress; by the third, the guard has been notified
		checkGate <- struct{}{}
	}
	require.Eventually(t, func() bool { return !isProcessRunning(command) }, 20*time.Second, time.Millisecond)
	close(checkGate)
	assert.True(t, (<-r.outcomeCh).LockLost)
}

// The command exits in time, but neither lockstep nor the guard is scheduled until the lock has expired.
func TestLateExitCodeIsPreserved(t *testing.T) {
	for name, end := range map[string]struct {
		script string
		want   Outcome
	}{
		"exit code": {"exit 7", Outcome{ExitCode: 7}},
		"signal":    {"kill -USR1 $$", Outcome{ExitCode: 128 + int(syscall.SIGUSR1), Signal: syscall.SIGUSR1}},
	} {
		t.Run(name, func(t *testing.T) {
			var messages []string
			notef := func(format string, args ...any) { messages = append(messages, fmt.Sprintf(format, args...)) }
			validity := &blockingValidity{fakeValidity: newFakeValidity(t, time.Hour)}
			r := startScriptWithConfig(t, validity,
				Config{ValidityWindow: time.Minute, DescribeLoss: func() string { return "time is up" }, Notef: notef},
				`echo $$ $PPID; kill -STOP $PPID; `+end.script)
			line, err := r.stdout.ReadString('\n')
			require.NoError(t, err)
			var command, guard int
			_, err = fmt.Sscan(line, &command, &guard)
			require.NoError(t, err)
			checkGate := make(chan struct{})
			validity.checkGate.Store(&checkGate) // block lockstep in its next validity check
			require.Eventually(t, func() bool { return !isProcessRunning(command) }, 20*time.Second, time.Millisecond)
			validity.setRemaining(-time.Second)
			close(checkGate)
			require.NoError(t, syscall.Kill(guard, syscall.SIGCONT))
			assert.Equal(t, end.want, <-r.outcomeCh)
			require.Len(t, messages, 1)
			assert.Contains(t, messages[0], "lockstep was stalled")
		})
	}
}

// A shell exits as soon as it receives SIGTERM. Its children must get as long to stop as the shell had.
func TestChildGracePeriodLastsUntilLockExpiry(t *testing.T) {
	validity := newFakeValidity(t, time.Hour)
	cfg := Config{
		ValidityWindow: 4 * time.Minute, DescribeLoss: func() string { return "time is up" }, Notef: t.Logf, RevokeGrace: time.Millisecond,
	}
	r := startScriptWithConfig(t, validity, cfg,
		`sh -c 'trap "sleep 1; echo saved; exit" TERM; echo ready; while :; do sleep 0.05; done'; true`)
	r.awaitReady(t)
	validity.setRemaining(time.Minute)
	assert.True(t, (<-r.outcomeCh).LockLost)
	output, err := io.ReadAll(r.stdout)
	require.NoError(t, err)
	assert.Equal(t, "saved\n", string(output))
}

// The hour-long window allows children about 15 minutes to stop, but an earlier deadline takes precedence.
func TestChildrenAreKilledAtTheirDeadline(t *testing.T) {
	for _, cause := range []string{"revocation", "expiry", "signal"} {
		t.Run(cause, func(t *testing.T) {
			validity, revoked := newFakeValidity(t, time.Hour), make(chan struct{})
			r := startScriptWithConfig(t, validity, Config{
				ValidityWindow: time.Hour, DescribeLoss: func() string { return "time is up" }, Notef: t.Logf,
				RevokedCh: revoked, RevokeGrace: time.Second,
			}, `sh -c 'trap : TERM; echo ready; while :; do sleep 0.05; done'; true`)
			r.awaitReady(t)
			switch cause {
			case "revocation":
				close(revoked)
			case "expiry":
				validity.setRemaining(3 * time.Second)
			case "signal":
				require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
			}
			require.Eventually(t, func() bool { return len(r.outcomeCh) > 0 }, 30*time.Second, time.Millisecond)
			assert.Equal(t, cause != "signal", (<-r.outcomeCh).LockLost)
		})
	}
}
