package oracle

import (
	"cmp"
	"time"

	"lockstep/linearizability/history"
)

// keptLease tracks a worker's most recent lease operation.
type keptLease struct {
	call history.Call
	// validity is based on the shortest remaining time returned during the operation.
	validity
	// number is the lease ID. It is set once the operation succeeds.
	number uint64
	// clockSets lists the times at which the client's wall clock jumped during the operation.
	clockSets []time.Duration
}

// leaseLeft returns a lower bound on a lease's remaining validity on the client's clock. It takes into
// account that the client may measure from a retry sent after its wall clock jumped backward.
func (k *validityTracker) leaseLeft(kept *keptLease, now time.Duration) time.Duration {
	least := k.left(kept.call.Client, kept.validity, now)
	for _, at := range kept.clockSets {
		least = min(least, k.left(kept.call.Client, validity{sent: at, length: kept.length}, now))
	}
	return least
}

// leaseLine checks that a worker treats a lease as valid for its full remaining time. It skips real
// processes, which can be paused between timestamping and measuring the validity.
func (k *validityTracker) leaseLine(l history.Line) {
	switch e := l.Event.(type) {
	case history.Call:
		if e.SecretHash != "" && k.quiet.judged {
			k.leases[e.Worker] = &keptLease{call: e, validity: validity{seq: l.Seq, sent: l.At}}
		}
	case history.Entry:
		for i, r := range e.Results[:min(len(e.Results), len(e.Commands))] {
			for _, kept := range k.leases {
				if hasGrants(r) && kept.number == 0 && kept.call.SecretHash == e.Commands[i].SecretHash {
					length := max(time.Duration(float64(r.HoldRemaining)*k.share), 1)
					kept.length = min(cmp.Or(kept.length, length), length)
				}
			}
		}
	case history.ClockJump:
		for _, kept := range k.leases {
			if kept.number == 0 && kept.call.Client == e.Name {
				kept.clockSets = append(kept.clockSets, l.At)
			}
		}
	case history.Return:
		for _, kept := range k.leases {
			if kept.call.Op == e.Op {
				kept.number = e.Session
			}
		}
	case history.ValidityCheck:
		if kept := k.leases[e.Worker]; kept != nil && kept.number == e.Session && e.Session != 0 {
			k.checked()
			if left := k.leaseLeft(kept, l.At); e.ValidFor < left-k.lag {
				k.broke([]uint64{kept.seq, l.Seq}, "%s: %s considers the lease with token %d valid for %v at %v, expected %v",
					e.Path, e.Worker, e.Token, e.ValidFor, l.At, left)
			}
		}
	}
}
