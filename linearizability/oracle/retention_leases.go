package oracle

import (
	"cmp"
	"time"

	"lockstep/linearizability/history"
)

// retainedLease tracks a worker's most recent lease operation.
type retainedLease struct {
	call history.Call
	// validityPeriod is based on the shortest remaining time returned during the operation.
	validityPeriod
	// leaseID is set once the operation succeeds.
	leaseID uint64
	// clockJumpTimes lists the times at which the client's wall clock jumped during the operation.
	clockJumpTimes []time.Duration
}

// minLeaseValidity returns a lower bound on a lease's remaining validity on the client's clock. It takes into
// account that the client may measure from a retry sent after its wall clock jumped backward.
func (rc *retentionChecker) minLeaseValidity(lease *retainedLease, now time.Duration) time.Duration {
	remaining := rc.minValidityLeft(lease.call.Client, lease.validityPeriod, now)
	for _, jumpedAt := range lease.clockJumpTimes {
		remaining = min(remaining, rc.minValidityLeft(lease.call.Client, validityPeriod{sentAt: jumpedAt, duration: lease.duration}, now))
	}
	return remaining
}

// checkLeaseEvent checks that a worker treats a lease as valid for its full remaining time. It skips real
// processes, which can be paused between timestamping and measuring the validity.
func (rc *retentionChecker) checkLeaseEvent(l history.Line) {
	switch e := l.Event.(type) {
	case history.Call:
		if e.SecretHash != "" && rc.stability.hasExactTiming {
			rc.leasesByWorker[e.Worker] = &retainedLease{call: e, validityPeriod: validityPeriod{seq: l.Seq, sentAt: l.At}}
		}
	case history.Entry:
		for i, r := range e.Results[:min(len(e.Results), len(e.Commands))] {
			for _, lease := range rc.leasesByWorker {
				if isLeaseGranted(r) && lease.leaseID == 0 && lease.call.SecretHash == e.Commands[i].SecretHash {
					duration := max(time.Duration(float64(r.HoldRemaining)*rc.validHoldFraction), 1)
					lease.duration = min(cmp.Or(lease.duration, duration), duration)
				}
			}
		}
	case history.ClockJump:
		for _, lease := range rc.leasesByWorker {
			if lease.leaseID == 0 && lease.call.Client == e.Name {
				lease.clockJumpTimes = append(lease.clockJumpTimes, l.At)
			}
		}
	case history.Return:
		for _, lease := range rc.leasesByWorker {
			if lease.call.Op == e.Op {
				lease.leaseID = e.Session
			}
		}
	case history.ValidityCheck:
		if lease := rc.leasesByWorker[e.Worker]; lease != nil && lease.leaseID == e.Session && e.Session != 0 {
			rc.countCheck()
			if remaining := rc.minLeaseValidity(lease, l.At); e.ValidFor < remaining-rc.maxRecordingLag {
				rc.reportViolation([]uint64{lease.seq, l.Seq}, "%s: %s considers the lease with token %d valid for %v at %v, expected %v",
					e.Path, e.Worker, e.Token, e.ValidFor, l.At, remaining)
			}
		}
	}
}
