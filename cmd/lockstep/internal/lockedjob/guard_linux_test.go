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

func TestKilledGuardIsNamed(t *testing.T) {
	var said []string
	say := func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }
	r := runWith(t, validFor(t, time.Hour), Config{Window: time.Minute, Notef: say},
		`trap 'kill -KILL $PPID' USR1; echo ready; while :; do sleep 0.05; done`)
	r.ready(t)
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGUSR1)) // Run forwards it once the command has started
	assert.Equal(t, Outcome{Code: 137, Signal: syscall.SIGKILL, Lost: true}, <-r.outcome)
	assert.Equal(t, []string{"the guard process was killed, which also killed the command"}, said)
}

// stoppable is a Validity that can block its caller after a given number of checks.
type stoppable struct {
	*fakeValidity
	looks atomic.Pointer[chan struct{}]
}

func (s *stoppable) Held() bool {
	if looks := s.looks.Load(); looks != nil {
		<-*looks
	}
	return s.fakeValidity.Held()
}

// The guard must be notified when the deadline moves earlier, so that it can kill the command if
// lockstep is stalled.
func TestGuardGetsValidityDeadline(t *testing.T) {
	validity := &stoppable{fakeValidity: validFor(t, time.Hour)}
	r := run(t, validity, 8*time.Second, `trap '' TERM; echo $$; while :; do sleep 0.05; done`)
	line, err := r.out.ReadString('\n')
	require.NoError(t, err)
	command, err := strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)

	looks := make(chan struct{})
	validity.looks.Store(&looks)
	validity.remains(4 * time.Second)
	for range 3 { // the first check may already be in progress; by the third, the guard has been notified
		looks <- struct{}{}
	}
	require.Eventually(t, func() bool { return !runs(command) }, 20*time.Second, time.Millisecond)
	close(looks)
	assert.True(t, (<-r.outcome).Lost)
}

// The command exits in time, but neither lockstep nor the guard is scheduled until the lock has expired.
func TestLateExitCodeIsPreserved(t *testing.T) {
	for name, end := range map[string]struct {
		script string
		want   Outcome
	}{
		"exit code": {"exit 7", Outcome{Code: 7}},
		"signal":    {"kill -USR1 $$", Outcome{Code: 128 + int(syscall.SIGUSR1), Signal: syscall.SIGUSR1}},
	} {
		t.Run(name, func(t *testing.T) {
			var said []string
			say := func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }
			validity := &stoppable{fakeValidity: validFor(t, time.Hour)}
			r := runWith(t, validity, Config{Window: time.Minute, LossReason: func() string { return "time is up" }, Notef: say},
				`echo $$ $PPID; kill -STOP $PPID; `+end.script)
			line, err := r.out.ReadString('\n')
			require.NoError(t, err)
			var command, guard int
			_, err = fmt.Sscan(line, &command, &guard)
			require.NoError(t, err)
			looks := make(chan struct{})
			validity.looks.Store(&looks) // block lockstep in its next validity check
			require.Eventually(t, func() bool { return !runs(command) }, 20*time.Second, time.Millisecond)
			validity.remains(-time.Second)
			close(looks)
			require.NoError(t, syscall.Kill(guard, syscall.SIGCONT))
			assert.Equal(t, end.want, <-r.outcome)
			require.Len(t, said, 1)
			assert.Contains(t, said[0], "lockstep was stalled")
		})
	}
}

// A shell exits as soon as it receives SIGTERM. Its children must get as long to stop as the shell had.
func TestChildrenCanStopUntilTheLockExpires(t *testing.T) {
	validity := validFor(t, time.Hour)
	cfg := Config{Window: 4 * time.Minute, LossReason: func() string { return "time is up" }, Notef: t.Logf, Yield: time.Millisecond}
	r := runWith(t, validity, cfg, `sh -c 'trap "sleep 1; echo saved; exit" TERM; echo ready; while :; do sleep 0.05; done'; true`)
	r.ready(t)
	validity.remains(time.Minute)
	assert.True(t, (<-r.outcome).Lost)
	output, err := io.ReadAll(r.out)
	require.NoError(t, err)
	assert.Equal(t, "saved\n", string(output))
}

// The hour-long window allows children about 15 minutes to stop, but an earlier deadline takes precedence.
func TestChildrenAreKilledAtTheirDeadline(t *testing.T) {
	for _, cause := range []string{"revocation", "expiry", "signal"} {
		t.Run(cause, func(t *testing.T) {
			validity, revoked := validFor(t, time.Hour), make(chan struct{})
			r := runWith(t, validity, Config{
				Window: time.Hour, LossReason: func() string { return "time is up" }, Notef: t.Logf, Revoked: revoked, Yield: time.Second,
			}, `sh -c 'trap : TERM; echo ready; while :; do sleep 0.05; done'; true`)
			r.ready(t)
			switch cause {
			case "revocation":
				close(revoked)
			case "expiry":
				validity.remains(3 * time.Second)
			case "signal":
				require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
			}
			require.Eventually(t, func() bool { return len(r.outcome) > 0 }, 30*time.Second, time.Millisecond)
			assert.Equal(t, cause != "signal", (<-r.outcome).Lost)
		})
	}
}
