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
func (k *retentionChecker) minLeaseValidity(lease *retainedLease, now time.Duration) time.Duration {
	remaining := k.minValidityLeft(lease.call.Client, lease.validityPeriod, now)
	for _, jumpedAt := range lease.clockJumpTimes {
		remaining = min(remaining, k.minValidityLeft(lease.call.Client, validityPeriod{sentAt: jumpedAt, duration: lease.duration}, now))
	}
	return remaining
}

// checkLeaseEvent checks that a worker treats a lease as valid for its full remaining time. It skips real
// processes, which can be paused between timestamping and measuring the validity.
func (k *retentionChecker) checkLeaseEvent(l history.Line) {
	switch e := l.Event.(type) {
	case history.Call:
		if e.SecretHash != "" && k.stability.hasExactTiming {
			k.leasesByWorker[e.Worker] = &retainedLease{call: e, validityPeriod: validityPeriod{seq: l.Seq, sentAt: l.At}}
		}
	case history.Entry:
		for i, r := range e.Results[:min(len(e.Results), len(e.Commands))] {
			for _, lease := range k.leasesByWorker {
				if isLeaseGranted(r) && lease.leaseID == 0 && lease.call.SecretHash == e.Commands[i].SecretHash {
					duration := max(time.Duration(float64(r.HoldRemaining)*k.validHoldFraction), 1)
					lease.duration = min(cmp.Or(lease.duration, duration), duration)
				}
			}
		}
	case history.ClockJump:
		for _, lease := range k.leasesByWorker {
			if lease.leaseID == 0 && lease.call.Client == e.Name {
				lease.clockJumpTimes = append(lease.clockJumpTimes, l.At)
			}
		}
	case history.Return:
		for _, lease := range k.leasesByWorker {
			if lease.call.Op == e.Op {
				lease.leaseID = e.Session
			}
		}
	case history.ValidityCheck:
		if lease := k.leasesByWorker[e.Worker]; lease != nil && lease.leaseID == e.Session && e.Session != 0 {
			k.countCheck()
			if remaining := k.minLeaseValidity(lease, l.At); e.ValidFor < remaining-k.maxRecordingLag {
				k.reportViolation([]uint64{lease.seq, l.Seq}, "%s: %s considers the lease with token %d valid for %v at %v, expected %v",
					e.Path, e.Worker, e.Token, e.ValidFor, l.At, remaining)
			}
		}
	}
}
