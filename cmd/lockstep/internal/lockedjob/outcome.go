//go:build unix

package lockedjob

import (
	"syscall"

	"lockstep/cmd/lockstep/internal/guard"
)

// ExitLeftoversStopped is the exit code of a command that succeeded, but left processes that had to be stopped.
const ExitLeftoversStopped = 1

// Outcome describes how the command exited.
type Outcome struct {
	// ExitCode is the command's exit code, or 128+n if it was terminated by signal n. Signal is that signal, or 0.
	ExitCode int
	Signal   syscall.Signal
	// LockLost is set if the command was stopped because the grant was expiring or revoked, or because the
	// guard was killed. It is not set if the command had already finished or failed.
	LockLost bool
	// InterruptSignal is the first stop signal, such as SIGTERM, that arrived while the command ran, or 0.
	InterruptSignal syscall.Signal
}

// outcomeFromStatus converts the guard's status to an Outcome. If the command exited on its own, its exit code
// is used even if we only see it after the lock has expired, which can happen on a busy machine.
func (r *commandRunner) outcomeFromStatus(status guard.ExitStatus) Outcome {
	killed := r.sentSIGKILL && status.Signaled() && status.Signal() == syscall.SIGKILL ||
		r.hasSurvivors && (r.sentSIGKILL || r.calledKill && status.ExitCode() == 0)
	outcome := Outcome{ExitCode: status.ExitCode(), LockLost: killed || status.StopRequested || status.TimedOut || status.GuardDied}
	if status.Signaled() {
		outcome.Signal = status.Signal()
	}
	switch {
	case r.sentSIGKILL, r.sentSIGTERM && r.calledKill: // already reported
	case status.TimedOut && r.calledKill && !status.Signaled():
		r.cfg.Notef("the lock was lost before the command's processes had finished")
	case status.TimedOut:
		r.cfg.Notef("the lock was lost while lockstep was suspended; the guard process killed the command")
	case status.GuardDied:
		r.cfg.Notef("the guard process was killed, which also killed the command")
	case !outcome.LockLost && !r.grantValidity.Held() && status.StoppedLeftovers == "" && !r.hasSurvivors:
		r.cfg.Notef("the command exited, but lockstep was stalled and did not notice until after the lock expired; " +
			"the command may have overlapped with another holder")
	}
	return r.failIfLeftoversStopped(outcome, status)
}

// failIfLeftoversStopped fails a command whose leftover processes did not finish, because their work
// may be incomplete. The command's own failure takes precedence.
func (r *commandRunner) failIfLeftoversStopped(outcome Outcome, status guard.ExitStatus) Outcome {
	succeeded, wasStopped := outcome.ExitCode == 0, outcome.LockLost || r.lastInterrupt.signal != 0
	if status.StoppedLeftovers != "" && (succeeded || !wasStopped) {
		r.cfg.Notef("the command left processes running that had to be stopped: %s", status.StoppedLeftovers)
		if succeeded && !wasStopped {
			r.cfg.Notef("wait for them in the command, increase --yield (%v), or use --kill-daemons to kill them at once and succeed",
				r.cfg.LeftoverGrace)
		}
	}
	switch {
	case !succeeded || outcome.LockLost:
	case !status.LeftoversAwaitedAt.IsZero() && r.lastInterrupt.receivedAt.After(status.LeftoversAwaitedAt):
		r.cfg.Notef("the command had exited, but the processes that it left running were interrupted")
		outcome.Signal, outcome.ExitCode = r.lastInterrupt.signal, 128+int(r.lastInterrupt.signal)
	case status.StoppedLeftovers != "":
		outcome.ExitCode = ExitLeftoversStopped
	}
	return outcome
}
