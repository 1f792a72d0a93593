package world

import (
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/tinylimits"
	"lockstep/chaos/workload"
	"lockstep/engine"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
	"lockstep/nodes"
	"lockstep/nodes/fairshare"
	"lockstep/sim/clock"
	"lockstep/sim/disk"
	"lockstep/sim/tunable"
	"lockstep/transport/simnet"
)

const (
	// clusterName is the cluster name, or the federation name if the run has multiple clusters.
	clusterName = "sim"
	firstEpoch  = 1
	nodePort    = ":1"
	// Probabilities are expressed in parts per million.
	million       = 1_000_000
	listenBacklog = 256
)

func (w *World) nodeAddress(node string) string {
	if h := w.net.hostsByName[node]; h != nil {
		return h.address
	}
	return node + nodePort // no machine has this address
}

// supportedLimitOverrides clears the overrides that this build cannot apply.
func supportedLimitOverrides(values tinylimits.Overrides) tinylimits.Overrides {
	for i, b := range tinylimits.All {
		if !b.IsConfigField && tunable.Lookup(b.String()) == nil {
			values[i] = 0
		}
	}
	return values
}

// applyLimitOverrides applies values to the tunable constants, and clears any that this build cannot change.
func applyLimitOverrides(values *tinylimits.Overrides) {
	*values = supportedLimitOverrides(*values)
	for i, b := range tinylimits.All {
		if values[i] != 0 && !b.IsConfigField {
			*tunable.Lookup(b.String()) = values[i]
		}
	}
}

func engineLimits(s plan.Settings) engine.Limits {
	return engine.Limits{
		Sessions: uint32(s.MaxSessions), Locks: uint32(s.MaxLocks), RequestsPerLock: uint32(s.RequestsPerLock),
		LocksPerSession: uint32(s.HoldingsPerSession), WaitsPerSession: uint32(s.WaitsPerSession),
		DeadlinesPerEntry: uint32(s.DeadlinesPerEntry), CleanupsPerEntry: uint32(s.ReleasesPerEntry), ValueBytes: uint32(s.MaxValueBytes),
		WorkPerEntry: uint32(s.WorkPerEntry), DeferDeadlockSearch: s.DeferDeadlockSearch,
	}
}

// HistoryLimits converts engine limits to their history representation.
func HistoryLimits(l engine.Limits) history.Limits {
	return history.Limits{
		Sessions: l.Sessions, Locks: l.Locks, RequestsPerLock: l.RequestsPerLock,
		LocksPerSession: l.LocksPerSession, WaitsPerSession: l.WaitsPerSession,
		DeadlinesPerEntry: l.DeadlinesPerEntry, CleanupsPerEntry: l.CleanupsPerEntry, ValueBytes: l.ValueBytes, WorkPerEntry: l.WorkPerEntry,
		DeferDeadlockSearch: l.DeferDeadlockSearch,
	}
}

// nodeConfig returns a node's configuration. Raft's timers run on true time, so its timeouts are
// scaled to simulate the node's clock drift.
func (w *World) nodeConfig(name string, rate int64) nodes.Config {
	s := w.plan.Settings
	cfg := nodes.DefaultConfig()
	cfg.Node = name
	cfg.Cluster = w.clusterName
	if s.Federated() {
		cfg.Federation = clusterName
		cfg.FirstToken = 0 // derive it from the wall clock, as a wiped cluster must
	}
	cfg.Epoch = firstEpoch
	cfg.Version = "sim"
	cfg.ListenAddress, cfg.Address = w.nodeAddress(name), w.nodeAddress(name)
	cfg.HeartbeatTimeout = toTrueTime(s.HeartbeatTimeout, rate)
	cfg.ElectionTimeout = max(toTrueTime(s.ElectionTimeout(), rate), cfg.HeartbeatTimeout)
	cfg.LeaderLease = min(toTrueTime(s.LeaderLeaseTimeout(), rate), cfg.HeartbeatTimeout)
	cfg.CommitTimeout = s.CommitTimeout
	cfg.SnapshotThreshold, cfg.TrailingLogs = uint64(s.SnapshotThreshold), uint64(s.TrailingLogs)
	cfg.SnapshotInterval, cfg.DiskWriteTimeout = s.SnapshotInterval, s.WriteDeadline
	cfg.RestoreTimeout = s.RestoreTimeout
	cfg.EngineLimits = engineLimits(s)
	cfg.Proposer.MaxQueuedPerPrincipal, cfg.Proposer.MaxBatchCommands = s.ProposalQueueSize, s.MaxBatchCommands
	cfg.Proposer.MaxBatchBytes, cfg.Proposer.Linger = s.MaxBatchBytes, s.BatchLinger
	cfg.QuorumCheck.Linger = s.QuorumCheckLinger
	cfg.QuorumCheck.RetryInterval = s.QuorumCheckRetryInterval
	cfg.QuorumCheck.Timeout = s.QuorumCheckTimeout
	cfg.WatchConfig.MaxHistoryEvents = s.MaxWatchEvents
	cfg.WatchConfig.MaxHistoryBytes = s.MaxWatchBytes
	cfg.WatchConfig.MaxStreamWatches = s.WatchesPerStream
	cfg.FairShareLimits[fairshare.ResourceConnections], cfg.StopTimeout = int64(s.MaxConnections), s.StopTimeout
	cfg.MaxAppendEntries = s.TinyLimits.ValueOr("raftwire.MaxAppendEntries", cfg.MaxAppendEntries)
	cfg.WatchConfig.MaxFrameEvents = s.TinyLimits.ValueOr("watch.MaxFrameEvents", cfg.WatchConfig.MaxFrameEvents)
	cfg.WatchConfig.MaxLocksPerListingFrame = s.TinyLimits.ValueOr("watch.MaxLocksPerListingFrame", cfg.WatchConfig.MaxLocksPerListingFrame)
	return cfg
}

func (w *World) nodeAddresses(nodes []string) map[string]string {
	addresses := make(map[string]string, len(nodes))
	for _, name := range nodes {
		addresses[name] = w.nodeAddress(name)
	}
	return addresses
}

func (w *World) clientConfig(name string) clientapi.Config {
	s := w.plan.Settings.ForClient(name)
	var endpoints []string
	for _, n := range s.ClusterNodes(w.clusterIndex) {
		if n.Role != plan.RoleSpare {
			endpoints = append(endpoints, w.nodeAddress(n.Name))
		}
	}
	return workload.ClientConfig(s, w.clusterName, "sim", endpoints)
}

// effectiveLinkQuality applies a degradation to the configured link quality.
func effectiveLinkQuality(s plan.Settings, degradation fault.LinkQuality, blocked bool) simnet.LinkQuality {
	q := s.EffectiveLinkQuality(degradation)
	if blocked {
		q.LossPPM = million
	}
	return simnet.LinkQuality{
		Latency: q.Latency, Jitter: q.Jitter, MiddleboxTimeout: q.DropIdleAfter, LossRate: ppmToProbability(q.LossPPM),
		RetransmitTimeout: q.LossStall,
		DuplicateRate:     ppmToProbability(q.DuplicatePPM), ReorderRate: ppmToProbability(q.ReorderPPM),
		Bandwidth: int64(q.Bandwidth), MaxPacketSize: q.MaxPacketSize,
	}
}

func ppmToProbability(ppm int) float64 { return min(float64(ppm)/million, 1) }

func diskConfig(s plan.Settings) disk.Config {
	return disk.Config{SegmentSize: s.LogSegmentBytes, SyncTime: s.SyncLatency, SyncJitter: s.SyncLatency / 4}
}

// toTrueTime converts a duration on a drifting clock to true time. rate is in parts per million.
func toTrueTime(d time.Duration, rate int64) time.Duration {
	return clock.ScaleDuration(d, clock.NominalRatePPM, rate)
}
