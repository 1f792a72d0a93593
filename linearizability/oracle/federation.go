package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// ForHistory returns the oracles that apply to a history, in report order. steps limits each
// linearizability search, as in AllWithStepLimit.
//
// In a federation, per-path guarantees are checked across clusters. The rest are checked separately for
// each cluster log.
func ForHistory(h history.Header, steps int) []Oracle {
	if len(h.Clusters) == 0 {
		return append(AllWithStepLimit(steps), ReplicaState)
	}
	return []Oracle{
		Linearizability{steps}.Oracle(),
		perClusterOracle(ReferenceModel),
		{Exclusion.Name, Exclusion.Guarantee, checkFederatedExclusion},
		perClusterOracle(Retention),
		Fencing,
		perClusterOracle(Deadlines),
		{Watches.Name, Watches.Guarantee, checkFederatedWatches},
		perClusterOracle(Permissions),
		perClusterOracle(SingleHistory),
		PathOwnership,
		perClusterOracle(StableLeader),
		RateLimit,
		RunOnce,
		Liveness,
		perClusterOracle(ReplicaState),
	}
}

func perClusterOracle(o Oracle) Oracle {
	return Oracle{o.Name, o.Guarantee, func(log *history.Log) (total Assessment) {
		for _, cluster := range log.Header().Clusters {
			for _, clusterLog := range splitClusterLogs(log, cluster) {
				result := o.Check(clusterLog)
				total.Checks += result.Checks
				total.Violations += result.Violations
				for _, finding := range result.Findings[:min(len(result.Findings), MaxFindings-len(total.Findings))] {
					finding.Message = "in cluster " + cluster.Name + ": " + finding.Message
					total.Findings = append(total.Findings, finding)
				}
			}
		}
		return total
	}}
}

// omittedEvent is a placeholder that preserves sequence numbers when an event is filtered out.
type omittedEvent struct{}

func (omittedEvent) Kind() history.Kind { return 0 }
func (omittedEvent) String() string     { return "omitted" }

// splitClusterLogs extracts a single cluster's history and splits it at each point where the
// cluster lost its data.
func splitClusterLogs(log *history.Log, cluster history.Cluster) []*history.Log {
	logs := []*history.Log{{}}
	// Session IDs are reused after a data loss. If a client survived the loss, its requests are kept but
	// its other events are dropped.
	survivedLoss, clientsByOp := map[string]bool{}, map[uint64]string{}
	for _, l := range log.Lines {
		inCluster := l.Cluster == cluster.Name
		switch e := l.Event.(type) {
		case history.Header:
			e.Nodes, e.Clusters = cluster.Nodes, nil
			l.Event = e
		case history.DataLoss:
			if inCluster {
				logs = append(logs, logAfterDataLoss(logs, e))
				clear(clientsByOp)
				for _, name := range slices.AppendSeq(slices.Clone(log.Header().Clients), maps.Keys(survivedLoss)) {
					survivedLoss[name] = true
				}
			}
		case history.Process:
			survivedLoss[e.Name] = survivedLoss[e.Name] && e.Transition != history.ProcessStarted
		case history.Call:
			inCluster = inCluster || l.Cluster == "" // the client has yet to find the cluster
			if inCluster && !survivedLoss[e.Client] {
				clientsByOp[e.Op] = e.Client
			}
		case history.Return:
			inCluster = inCluster && clientsByOp[e.Op] != ""
		}
		if !appliesToAllClusters(l.Event) && (!inCluster || survivedLoss[observingClient(l.Event)]) {
			l.Event = omittedEvent{}
		}
		current := logs[len(logs)-1]
		current.Lines = append(current.Lines, l)
	}
	return logs
}

// logAfterDataLoss returns the history that a cluster starts with after a data loss. It consists of the
// machine events, the client requests and the log entries in the backup.
func logAfterDataLoss(earlierLogs []*history.Log, loss history.DataLoss) *history.Log {
	lines := slices.Clone(earlierLogs[len(earlierLogs)-1].Lines)
	for i, l := range lines {
		if !appliesToAllClusters(l.Event) && l.Kind() != history.KindRequest { // an HTTP request may still be connecting
			lines[i].Event = omittedEvent{}
		}
	}
	if loss.BackupIndex == 0 || loss.LogNumber < 0 || loss.LogNumber >= len(earlierLogs) {
		return &history.Log{Lines: lines}
	}
	for i, l := range earlierLogs[loss.LogNumber].Lines {
		switch l.Event.(type) {
		case history.Entry, history.Epoch:
			lines[i] = l
		}
		if entry, ok := l.Event.(history.Entry); ok && entry.Index >= loss.BackupIndex {
			break
		}
	}
	return &history.Log{Lines: lines}
}

// appliesToAllClusters reports whether an event applies to all clusters because it describes a machine or the
// run as a whole.
func appliesToAllClusters(e history.Event) bool {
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

// dataLossSeqByGrant maps a grant to the event at which its cluster lost its data. From that event on, only
// fencing tokens protect the resource.
type dataLossSeqByGrant map[pathToken]uint64

func findLostGrants(log *history.Log) dataLossSeqByGrant {
	lost, grantsByCluster := dataLossSeqByGrant{}, map[string][]pathToken{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				if c.Kind == history.ChangeGranted || c.Kind == history.ChangeConverted {
					grantsByCluster[l.Cluster] = append(grantsByCluster[l.Cluster], pathToken{c.Path, c.Token})
				}
			}
		case history.DataLoss:
			for _, g := range grantsByCluster[l.Cluster] {
				lost[g] = l.Seq
			}
			delete(grantsByCluster, l.Cluster)
		}
	}
	return lost
}

func (lost dataLossSeqByGrant) wasLostBefore(seq uint64, path string, token uint64) bool {
	lossSeq, ok := lost[pathToken{path, token}]
	return ok && lossSeq < seq
}
