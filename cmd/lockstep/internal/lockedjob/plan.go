package lockedjob

import "time"

const (
	// CheckInterval is how often Run checks validity even if nothing is due. Timers do not count the
	// time during which the machine was suspended.
	CheckInterval = 250 * time.Millisecond
	// renewalPoll is how often Run checks validity before it starts the command.
	renewalPoll = 5 * time.Millisecond
	// MaxKillMargin bounds how long before the end of validity the group is killed.
	MaxKillMargin = time.Second
)

// plan has the times at which to act, counted back from the end of validity.
type plan struct {
	// warn is the remaining validity at which the group gets SIGTERM: a quarter of the window.
	warn time.Duration
	// kill is the remaining validity at which the group gets SIGKILL. It leaves time to deliver the
	// signals and for the processes to die.
	kill time.Duration
}

// planFor returns the plan for a validity that lasts window after each renewal.
func planFor(window time.Duration) plan {
	return plan{warn: window / 4, kill: min(window/8, MaxKillMargin)}
}

// guarded returns when the guard kills the group, given the end of validity. This is half-way between the time
// at which this process would kill it and the end of validity.
func (p plan) guarded(until time.Time) time.Time { return until.Add(-p.kill / 2) }

// action is what to do with the group now.
type action uint8

const (
	// actWait lets the group run.
	actWait action = 1
	// actWarn sends SIGTERM.
	actWarn action = 2
	// actKill sends SIGKILL.
	actKill action = 3
)

// decide returns the action for the remaining validity, and how long to wait before the next check.
func (p plan) decide(held bool, remaining time.Duration, warned bool) (action, time.Duration) {
	switch {
	case !held || remaining <= p.kill:
		return actKill, 0
	case remaining <= p.warn && !warned:
		return actWarn, min(remaining-p.kill, CheckInterval)
	case remaining <= p.warn:
		return actWait, min(remaining-p.kill, CheckInterval)
	default:
		return actWait, min(remaining-p.warn, CheckInterval)
	}
}
