package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

var federationFaultKinds = []string{
	"crash-leader", "crash-all", "power-cut", "pause-leader", "transfer", "slow-engine", "stalled-disk", "restore",
	"partition shape=isolate-leader", "partition shape=split", "drop-connections", "reset-streams", "stall-streams", "loss",
	"client-cut-off", "client-one-way", "client-crash", "client-pause", "zombie",
}

// rangeMoveGenerator generates the faults of a federation.
type rangeMoveGenerator struct {
	*generator
	// clusterByPath maps each path to the destination of its latest move.
	clusterByPath map[string]int
	// mayLoseData is true if the plan may include faults that destroy a cluster's data.
	mayLoseData bool
}

// allowsFaultKind reports whether the options permit a fault kind. Ordinary moves are always permitted.
func (m *rangeMoveGenerator) allowsFaultKind(kind string) bool {
	k := fault.KindOf(fault.NewEffect(kind))
	return kind == "move" || !m.opts.NoFaults && k.AppliesTo(m.plan.FirstClusterSpec()) &&
		(len(m.opts.FaultKinds) == 0 || k.MatchesAnyName(m.opts.FaultKinds))
}

// scheduleMoves creates a sequence of moves. Most are interrupted by a competing move or by a fault in the
// source or destination cluster.
func (m *rangeMoveGenerator) scheduleMoves(r *rand.Rand) {
	s := m.plan.Settings
	for at := time.Second; at < s.Duration; at += logUniformTime(r, 500*time.Millisecond, 4*time.Second) {
		path := random.Pick(r, "/", "/a", "/a", "/s/1", "/s/1", "/s/2")
		from := m.clusterByPath[path]
		to := (from + 1 + r.IntN(s.Clusters-1)) % s.Clusters
		m.clusterByPath[path] = to
		step := fault.MoveStep(1 + r.IntN(int(fault.MoveStepCleaning)))
		m.addMove(r, random.Pick(r, "move", "move", "crashed-move", "stalled-move"), Fault{StartAt: at, ClusterIndex: uint8(to)}, path, step)

		next := Fault{StartAt: at, Trigger: fault.EventRangeMoveStep, ClusterIndex: uint8(random.Pick(r, from, to))}
		switch n := r.IntN(8); {
		case n < 2:
			next.ClusterIndex = uint8(r.IntN(s.Clusters))
			m.addMove(r, "move", next, random.Pick(r, path, path, path, "/"), 0 /* step */)
		case n < 4 && m.mayLoseData:
			m.addFaultIfAllowed(r, random.Pick(r, "old-backup", "old-backup", "wiped-cluster"), next)
			if random.OneIn(r, 3) {
				m.addFaultIfAllowed(r, "stalled-sync", next)
			}
		case n < 7:
			maybeSet(r, 3, &next.Trigger, 0)
			m.addFaultIfAllowed(r, random.Pick(r, federationFaultKinds...), next)
		}
		if m.mayLoseData && random.OneIn(r, 12) {
			m.addFaultIfAllowed(r, random.Pick(r, "old-backup", "wiped-cluster"), Fault{StartAt: at, ClusterIndex: next.ClusterIndex})
			m.addFaultIfAllowed(r, "stalled-sync", Fault{StartAt: at})
		}
	}
}

// membershipFaultKinds lists the faults used when each cluster has a spare node.
var membershipFaultKinds = []string{"promote", "remove", "demote", "replace", "replace-running", "replace-crashed", "set-address"}

// scheduleAdminChanges adds ACL and membership changes. Half of them begin in the middle of a move.
func (m *rangeMoveGenerator) scheduleAdminChanges(r *rand.Rand) {
	s, changeACL := m.plan.Settings, random.OneIn(r, 2)
	for at := minFaultStartTime; at < s.Duration; at += logUniformTime(r, 3*time.Second, 12*time.Second) {
		timing := Fault{StartAt: at, Trigger: random.Pick(r, 0, fault.EventRangeMoveStep)}
		if changeACL {
			m.addFaultIfAllowed(r, "permissions", timing)
		}
		if s.Spares > 0 {
			timing.ClusterIndex = uint8(r.IntN(s.Clusters))
			m.addFaultIfAllowed(r, random.Pick(r, membershipFaultKinds...), timing)
		}
	}
}

// scheduleRevocations adds two certificate revocations to a quarter of the plans. Half of them begin
// in the middle of a move.
func (m *rangeMoveGenerator) scheduleRevocations(r *rand.Rand) {
	if !random.OneIn(r, 4) {
		return
	}
	for _, at := range []time.Duration{minFaultStartTime, m.plan.Settings.Duration / 2} {
		m.addFaultIfAllowed(r, "revoked-certificate", Fault{StartAt: at, Trigger: random.Pick(r, 0, fault.EventRangeMoveStep)})
	}
}

func (m *rangeMoveGenerator) addMove(r *rand.Rand, kind string, timing Fault, path string, step fault.MoveStep) {
	if !m.allowsFaultKind(kind) {
		kind = "move"
	}
	values := map[string]string{"path": path, "step": step.String()}
	if path != "/" && NamespaceOf(path) == shardedNamespace {
		values["slots"] = random.Pick(r, "1", "16", "32")
	}
	m.addFaultIfAllowed(r, kind, timing)
	for _, f := range m.plan.Faults[len(m.plan.Faults)-1].Effect.Fields() {
		if text, ok := values[f.Name]; ok {
			_ = f.Set(text) // the values above are always valid
		}
	}
}

// addFaultIfAllowed adds a fault of the given kind. Its time, trigger and cluster are copied from timing.
func (m *rangeMoveGenerator) addFaultIfAllowed(r *rand.Rand, kind string, timing Fault) {
	if !m.allowsFaultKind(kind) {
		return
	}
	f := m.newRandomFault(r, fault.KindOf(fault.NewEffect(kind)), timing.StartAt)
	f.ID = len(m.plan.Faults) + 1
	f.Trigger, f.ClusterIndex = timing.Trigger, timing.ClusterIndex
	switch kind {
	case "stalled-move", "stalled-sync":
		maybeSet(r, 2, &f.Duration, logUniformTime(r, 5*time.Second, 9*time.Second)) // longer than it takes to drain the range
	case "client-crash", "client-pause", "zombie", "revoked-certificate":
		f.ClusterIndex = 0 // client faults can only overlap safely if they belong to the same cluster
	default:
		f.Duration = max(min(f.Duration, 3*time.Second), f.minDuration())
	}
	m.plan.Faults = append(m.plan.Faults, f)
}
