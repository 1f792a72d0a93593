package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// For returns the oracles that apply to a history, in report order. steps limits each linearizability
// search, as in Within.
//
// In a federation, per-path guarantees are checked across clusters. The rest are checked separately
// for each cluster log.
func For(h history.Header, steps int) []Oracle {
	if len(h.Clusters) == 0 {
		return append(Within(steps), States)
	}
	return []Oracle{
		Porcupine{steps}.Oracle(),
		forEachLog(Witness),
		{Validity.Name, Validity.Claim, checkValidityAcross},
		forEachLog(Held),
		Fence,
		forEachLog(Time),
		{Watch.Name, Watch.Claim, checkWatchAcross},
		forEachLog(Permissions),
		forEachLog(One),
		Owner,
		forEachLog(Steady),
		Rate,
		Once,
		Live,
		forEachLog(States),
	}
}

func forEachLog(o Oracle) Oracle {
	return Oracle{o.Name, o.Claim, func(log *history.Log) (all Assessment) {
		for _, c := range log.Header().Clusters {
			for _, part := range logsOf(log, c) {
				v := o.Check(part)
				all.Checks += v.Checks
				all.Broken += v.Broken
				for _, f := range v.Findings[:min(len(v.Findings), MaxFindings-len(all.Findings))] {
					f.Message = "in cluster " + c.Name + ": " + f.Message
					all.Findings = append(all.Findings, f)
				}
			}
		}
		return all
	}}
}

// omitted is a placeholder that preserves sequence numbers when an event is filtered out.
type omitted struct{}

func (omitted) Kind() history.Kind { return 0 }
func (omitted) String() string     { return "omitted" }

// logsOf extracts a single cluster's history and splits it at each point where the cluster lost its data.
func logsOf(log *history.Log, c history.Cluster) []*history.Log {
	all := []*history.Log{{}}
	// Session IDs are reused after a data loss. If a client survived the loss, its requests are kept but
	// its other events are dropped.
	outlived, callers := map[string]bool{}, map[uint64]string{}
	for _, l := range log.Lines {
		own := l.Cluster == c.Name
		switch e := l.Event.(type) {
		case history.Header:
			e.Nodes, e.Clusters = c.Nodes, nil
			l.Event = e
		case history.DataLoss:
			if own {
				all = append(all, afterLoss(all, e))
				clear(callers)
				for _, name := range slices.AppendSeq(slices.Clone(log.Header().Clients), maps.Keys(outlived)) {
					outlived[name] = true
				}
			}
		case history.Process:
			outlived[e.Name] = outlived[e.Name] && e.Transition != history.ProcessStarted
		case history.Call:
			own = own || l.Cluster == "" // the client has yet to find the cluster
			if own && !outlived[e.Client] {
				callers[e.Op] = e.Client
			}
		case history.Return:
			own = own && callers[e.Op] != ""
		}
		if !ofMachines(l.Event) && (!own || outlived[observingClient(l.Event)]) {
			l.Event = omitted{}
		}
		current := all[len(all)-1]
		current.Lines = append(current.Lines, l)
	}
	return all
}

// afterLoss returns the history that a cluster starts with after a data loss. It consists of the
// machine events, the client requests and the log entries in the backup.
func afterLoss(earlier []*history.Log, e history.DataLoss) *history.Log {
	lines := slices.Clone(earlier[len(earlier)-1].Lines)
	for i, l := range lines {
		if !ofMachines(l.Event) && l.Kind() != history.KindRequest { // an HTTP request may still be connecting
			lines[i].Event = omitted{}
		}
	}
	if e.BackupIndex == 0 || e.LogNumber < 0 || e.LogNumber >= len(earlier) {
		return &history.Log{Lines: lines}
	}
	for i, l := range earlier[e.LogNumber].Lines {
		switch l.Event.(type) {
		case history.Entry, history.Epoch:
			lines[i] = l
		}
		if entry, is := l.Event.(history.Entry); is && entry.Index >= e.BackupIndex {
			break
		}
	}
	return &history.Log{Lines: lines}
}

// ofMachines reports whether an event applies to all clusters because it describes a machine or the
// run as a whole.
func ofMachines(e history.Event) bool {
	switch e.(type) {
	case history.Header, history.Phase, history.Fault, history.Process, history.Impairment, history.ClockJump:
		return true
	}
	return false
}

// observingClient returns the client that observed an event, or "".
func observingClient(event history.Event) string {
	switch e := event.(type) {
	case history.Call:
		return e.Client
	case history.Response:
		return e.Client
	case history.ValidityCheck:
		return e.Client
	case history.ResourceWrite:
		return e.Client
	case history.Session:
		return e.Client
	case history.HeartbeatAck:
		return e.Client
	}
	return ""
}

// pathToken identifies a grant in a federation. The token alone is not unique, because each cluster
// has its own counter.
type pathToken struct {
	path  string
	token uint64
}

// lostGrants maps a grant to the event at which its cluster lost its data. From that event on, only
// fencing tokens protect the resource.
type lostGrants map[pathToken]uint64

func lostGrantsOf(log *history.Log) lostGrants {
	lost, granted := lostGrants{}, map[string][]pathToken{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				if c.Kind == history.ChangeGranted || c.Kind == history.ChangeConverted {
					granted[l.Cluster] = append(granted[l.Cluster], pathToken{c.Path, c.Token})
				}
			}
		case history.DataLoss:
			for _, g := range granted[l.Cluster] {
				lost[g] = l.Seq
			}
			delete(granted, l.Cluster)
		}
	}
	return lost
}

func (lost lostGrants) before(seq uint64, path string, token uint64) bool {
	at, is := lost[pathToken{path, token}]
	return is && at < seq
}
