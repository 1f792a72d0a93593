package lockedjob

import "time"

const (
	// ValidityCheckInterval is the maximum time between validity checks. Polling is necessary because timers do
	// not advance while the machine is suspended.
	ValidityCheckInterval = 250 * time.Millisecond
	// renewalPollInterval is how often Run checks validity before it starts the command.
	renewalPollInterval = 5 * time.Millisecond
	// MaxKillMargin is the maximum time between SIGKILL and the grant's expiry.
	MaxKillMargin = time.Second
)

// stopSchedule specifies when to signal the command, relative to the grant's expiry.
type stopSchedule struct {
	// sigtermMargin is how long before expiry to send SIGTERM.
	sigtermMargin time.Duration
	// sigkillMargin is how long before expiry to send SIGKILL. It allows time for the processes to exit.
	sigkillMargin time.Duration
}

// newStopSchedule returns the schedule for a grant that is valid for window after each renewal.
func newStopSchedule(window time.Duration) stopSchedule {
	return stopSchedule{sigtermMargin: window / 4, sigkillMargin: min(window/8, MaxKillMargin)}
}

// guardKillDeadline returns the time at which the guard should kill the command if the grant expires at until.
// The guard is a fallback, so its deadline is halfway between our own SIGKILL and the expiry.
func (s stopSchedule) guardKillDeadline(until time.Time) time.Time {
	return until.Add(-s.sigkillMargin / 2)
}

type stopAction uint8

const (
	// stopActionNone leaves the command running.
	stopActionNone stopAction = 1
	// stopActionTerminate sends SIGTERM.
	stopActionTerminate stopAction = 2
	// stopActionKill sends SIGKILL.
	stopActionKill stopAction = 3
)

// nextAction returns the action for the remaining validity, and how long to wait before the next check.
func (s stopSchedule) nextAction(held bool, remaining time.Duration, warned bool) (stopAction, time.Duration) {
	switch {
	case !held || remaining <= s.sigkillMargin:
		return stopActionKill, 0
	case remaining <= s.sigtermMargin && !warned:
		return stopActionTerminate, min(remaining-s.sigkillMargin, ValidityCheckInterval)
	case remaining <= s.sigtermMargin:
		return stopActionNone, min(remaining-s.sigkillMargin, ValidityCheckInterval)
	default:
		return stopActionNone, min(remaining-s.sigtermMargin, ValidityCheckInterval)
	}
}
