package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// checkLeaseValidity finds callers that overestimate a lease's validity, even if they release it in
// time. The limit is the remaining time in the response, minus the allowed drift of both clocks. It
// also finds callers that rely on a lease after attempting to release it. A lease's first adoption
// cancels the validity in all earlier responses, because it may shorten the lease.
func checkLeaseValidity(log *history.Log, result *Assessment) {
	drift := log.Header().MaxDriftPercent / 100
	// The expiry times in promised are measured on the slowest clock.
	onSlowestClock := func(at time.Duration) time.Duration { return time.Duration(float64(at) * (1 - drift)) }
	type leaseGrant struct{ lease, token uint64 }
	promised, adopted := map[leaseGrant]recordedTime{}, map[leaseGrant]bool{}
	type leaseUse struct {
		worker, path string
		token        uint64
	}
	releaseSeqs := map[leaseUse]uint64{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for i, response := range e.Results {
				if !isLeaseGranted(response) || response.HoldRemaining == 0 {
					continue
				}
				expiry := onSlowestClock(l.At) + time.Duration(float64(response.HoldRemaining)*(1-drift)/(1+drift))
				for _, granted := range response.Grants() {
					key := leaseGrant{response.Session, granted.Token}
					if i < len(e.Commands) && e.Commands[i].Adopter != 0 && !adopted[key] {
						adopted[key] = true
						delete(promised, key)
					}
					if expiry > promised[key].at {
						promised[key] = recordedTime{l.Seq, expiry}
					}
				}
			}
		case history.Call:
			if e.Operation == history.OpReleaseLease {
				releaseSeqs[leaseUse{e.Worker, e.Path, e.Token}] = l.Seq
			}
		case history.ValidityCheck:
			expiry, isLease := promised[leaseGrant{e.Session, e.Token}]
			if !isLease || !e.Held {
				continue
			}
			result.countCheck()
			if releaseSeq, found := releaseSeqs[leaseUse{e.Worker, e.Path, e.Token}]; found {
				result.reportViolation([]uint64{releaseSeq, l.Seq},
					"%s: %s relies on token %d after it has tried to release its lease", e.Path, e.Worker, e.Token)
			}
			if remaining := expiry.at - onSlowestClock(l.At); e.ValidFor > remaining+time.Microsecond {
				result.reportViolation([]uint64{expiry.seq, l.Seq},
					"%s: %s relies on token %d for another %v, but its lease is guaranteed for at most %v",
					e.Path, e.Worker, e.Token, e.ValidFor, remaining)
			}
		case history.ResourceWrite: // checkUseAfterEnd skips leases that were force-released
			expiry, isLease := promised[leaseGrant{e.Session, e.Token}]
			if !isLease || !e.GrantValid {
				continue
			}
			result.countCheck()
			if overdue := onSlowestClock(l.At) - expiry.at; overdue > time.Microsecond {
				result.reportViolation([]uint64{expiry.seq, l.Seq},
					"%s: %s relies on token %d for a write %v after its lease may have expired", e.Path, e.Worker, e.Token, overdue)
			}
		}
	}
}
