package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// checkLeaseValidity finds callers that overestimate a lease's validity, even if they release it in
// time. The limit is the remaining time in the response, minus the allowed drift of both clocks. It
// also finds callers that rely on a lease after attempting to release it. A lease's first adoption
// cancels the validity in all earlier responses, because it may shorten the lease.
func checkLeaseValidity(log *history.Log, v *Assessment) {
	r := log.Header().MaxDriftPercent / 100
	// slowest converts true time to the slowest clock's time, which is used for the expiry times in promised.
	slowest := func(at time.Duration) time.Duration { return time.Duration(float64(at) * (1 - r)) }
	type grant struct{ lease, token uint64 }
	promised, adopted := map[grant]deadline{}, map[grant]bool{}
	type use struct {
		worker, path string
		token        uint64
	}
	released := map[use]uint64{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for i, response := range e.Results {
				if !hasGrants(response) || response.HoldRemaining == 0 {
					continue
				}
				end := slowest(l.At) + time.Duration(float64(response.HoldRemaining)*(1-r)/(1+r))
				for _, granted := range response.Grants() {
					g := grant{response.Session, granted.Token}
					if i < len(e.Commands) && e.Commands[i].Adopter != 0 && !adopted[g] {
						adopted[g] = true
						delete(promised, g)
					}
					if end > promised[g].at {
						promised[g] = deadline{l.Seq, end}
					}
				}
			}
		case history.Call:
			if e.Operation == history.OpReleaseLease {
				released[use{e.Worker, e.Path, e.Token}] = l.Seq
			}
		case history.ValidityCheck:
			end, leased := promised[grant{e.Session, e.Token}]
			if !leased || !e.Held {
				continue
			}
			v.checked()
			if release, found := released[use{e.Worker, e.Path, e.Token}]; found {
				v.broke([]uint64{release, l.Seq}, "%s: %s relies on token %d after it has tried to release its lease", e.Path, e.Worker, e.Token)
			}
			if left := end.at - slowest(l.At); e.ValidFor > left+time.Microsecond {
				v.broke([]uint64{end.seq, l.Seq}, "%s: %s relies on token %d for another %v, but its lease is guaranteed for at most %v",
					e.Path, e.Worker, e.Token, e.ValidFor, left)
			}
		}
	}
}
