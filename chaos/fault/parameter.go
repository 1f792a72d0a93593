package fault

import (
	"time"

	"lockstep/chaos/planfield"
)

// paramValues holds a fault's parameters. Unused parameters are zero.
type paramValues struct {
	nodeSelector, clientSelector string
	// timeDelta is an added delay, the size of a clock jump, or the age of a backup.
	timeDelta, maxClockJump time.Duration
	// interval is the time between repeated actions. delayAfterRestart is the time from node startup to
	// the fault.
	interval, delayAfterRestart                    time.Duration
	pauseDuration, timeBetweenPauses, stallPerLoss time.Duration
	// byteLimit is a packet size, or a bandwidth in bytes per second.
	probabilityPPM, byteLimit                                                 int
	intruderCount, memberCount, diskCount, nodePairCount, leaderSideNodeCount int
	clockRate                                                                 ClockRate
	direction                                                                 cutDirection
	unsyncedWrites                                                            UnsyncedWrites
	stopMode                                                                  stopMode
	acl                                                                       aclParams
	corruption                                                                DiskCorruption
	rangeMove                                                                 RangeMove
	// cutClientLinks means that a partition also separates clients from nodes. Otherwise they reach every node.
	cutClientLinks bool
	// clientsOnly spares the connections between nodes.
	clientsOnly bool
	// If skipNodeReplacement is set, wiped nodes are never replaced, so the cluster keeps rejecting them.
	skipNodeReplacement bool
	// skipDiskErase means that the operator forgets to erase a disk.
	skipDiskErase bool
	// If cutAllVoters is set, the old leader receives no messages from voters once a new leader is
	// elected.
	cutAllVoters                                             bool
	affectsAllNodes, restartClients, tornWrites, inboundOnly bool
}

// paramDef defines the name, range and default of a fault parameter.
type paramDef func(v *paramValues) planfield.Field

func nodeParam(v *paramValues) planfield.Field {
	return nodeSelectorField(&v.nodeSelector, selectorAny)
}

func followerParam(v *paramValues) planfield.Field {
	return nodeSelectorField(&v.nodeSelector, selectorFollower)
}

func clientParam(v *paramValues) planfield.Field {
	return clientSelectorField("client", &v.clientSelector)
}

func allNodesParam(v *paramValues) planfield.Field { return planfield.Bool("all", &v.affectsAllNodes) }

func skipDiskEraseParam(v *paramValues) planfield.Field {
	return planfield.Bool("forgotten", &v.skipDiskErase)
}

func restartClientsParam(v *paramValues) planfield.Field {
	return planfield.Bool("fresh", &v.restartClients)
}

func inboundOnlyParam(v *paramValues) planfield.Field {
	return planfield.Bool("inbound", &v.inboundOnly)
}

func cutAllVotersParam(v *paramValues) planfield.Field {
	return planfield.Bool("never", &v.cutAllVoters)
}

func skipNodeReplacementParam(v *paramValues) planfield.Field {
	return planfield.Bool("rejected", &v.skipNodeReplacement)
}

func logHeaderParam(v *paramValues) planfield.Field {
	return planfield.Bool("header", &v.corruption.InLogHeader)
}

func zeroSectorParam(v *paramValues) planfield.Field {
	return planfield.Bool("zero", &v.corruption.ZeroesSector)
}

func tornWritesParam(v *paramValues) planfield.Field { return planfield.Bool("torn", &v.tornWrites) }

func cutClientLinksParam(v *paramValues) planfield.Field {
	return planfield.Bool("clients", &v.cutClientLinks)
}

func clientsOnlyParam(v *paramValues) planfield.Field {
	return planfield.Bool("clients-only", &v.clientsOnly)
}

func bandwidthParam(v *paramValues) planfield.Field {
	return planfield.Int("bytes", &v.byteLimit, 1<<10, 1<<30, 64<<10)
}

func diskCountParam(v *paramValues) planfield.Field {
	return planfield.Int("disks", &v.diskCount, 1, 4, 1)
}

func memberCountParam(v *paramValues) planfield.Field {
	return planfield.Int("members", &v.memberCount, 1, 9, 1)
}

func intruderCountParam(v *paramValues) planfield.Field {
	return planfield.Int("nodes", &v.intruderCount, 1, len(intruderMachines), 2)
}

func nodePairCountParam(v *paramValues) planfield.Field {
	return planfield.Int("pairs", &v.nodePairCount, 1, 8, 1)
}

func leaderSideNodeCountParam(v *paramValues) planfield.Field {
	return planfield.OptionalInt("with", &v.leaderSideNodeCount, 4, 2)
}

func stopModeParam(v *paramValues) planfield.Field {
	return planfield.Enum("how", &v.stopMode, stopModeNames, stopModeGraceful)
}

func unsyncedWritesParam(v *paramValues) planfield.Field {
	return planfield.Enum("unsynced", &v.unsyncedWrites, unsyncedWritesNames, UnsyncedWritesKept)
}

func timeBetweenPausesParam(v *paramValues) planfield.Field {
	return shortDurationField("free", &v.timeBetweenPauses, 200*time.Millisecond)
}

func pauseDurationParam(v *paramValues) planfield.Field {
	return shortDurationField("frozen", &v.pauseDuration, 200*time.Millisecond)
}

func delayParam(v *paramValues) planfield.Field {
	return shortDurationField("by", &v.timeDelta, 200*time.Millisecond)
}

func delayAfterRestartParam(v *paramValues) planfield.Field {
	return shortDurationField("after", &v.delayAfterRestart, 100*time.Millisecond)
}

func stallPerLossParam(v *paramValues) planfield.Field {
	return shortDurationField("stall", &v.stallPerLoss, 100*time.Millisecond)
}

// shortDurationField returns a duration field with a range of 1ms to 10s.
func shortDurationField(name string, ptr *time.Duration, def time.Duration) planfield.Field {
	return planfield.Duration(name, ptr, time.Millisecond, 10*time.Second, def)
}

var clockJumpParam = durationParam(time.Millisecond, 365*24*time.Hour, time.Minute)

func maxClockJumpParam(v *paramValues) planfield.Field {
	return planfield.Duration("most", &v.maxClockJump, time.Millisecond, 24*time.Hour, 10*time.Second)
}

func durationParam(lo, hi, def time.Duration) paramDef {
	return func(v *paramValues) planfield.Field { return planfield.Duration("by", &v.timeDelta, lo, hi, def) }
}

func intervalParam(lo, def time.Duration) paramDef {
	return func(v *paramValues) planfield.Field {
		return planfield.Duration("every", &v.interval, lo, time.Minute, def)
	}
}

func maxPacketSizeParam(lo, hi, def int) paramDef {
	return func(v *paramValues) planfield.Field { return planfield.Int("above", &v.byteLimit, lo, hi, def) }
}

func probabilityParam(hi, def int) paramDef {
	return func(v *paramValues) planfield.Field {
		return planfield.Percentage("share", &v.probabilityPPM, 1, hi, def)
	}
}

func clockRateParam(def ClockRate) paramDef {
	return func(v *paramValues) planfield.Field { return ClockRateField(&v.clockRate, def) }
}

func directionParam(def cutDirection) paramDef {
	return func(v *paramValues) planfield.Field {
		return planfield.Enum("is", &v.direction, cutDirectionNames, def)
	}
}
