package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

// targetedFaultGroups lists, for nodes and for clients, the activities and the faults that may interrupt them.
var targetedFaultGroups = []struct {
	triggers []fault.Event
	kinds    []string
}{
	{
		[]fault.Event{
			fault.EventCampaigning, fault.EventVoted, fault.EventElected, fault.EventAppendingLog, fault.EventDiscardingLog, fault.EventJoining,
			fault.EventSendingSnapshot, fault.EventReceivingSnapshot,
		},
		[]string{
			"crash", "stop", "pause", "suspend", "slow-engine", "snapshot", "stalled-disk", "failing-disk", "slow-link",
			"partition shape=isolate", "partition shape=one-way",
		},
	},
	{
		[]fault.Event{
			fault.EventOpeningSession, fault.EventAcquiring, fault.EventRequestQueued, fault.EventHoldingGrant,
			fault.EventConverting, fault.EventReleasing,
			fault.EventJeopardy,
		},
		[]string{"client-crash", "client-stop", "client-pause", "client-suspend", "client-cut-off", "client-one-way", "client-wall-forward"},
	},
}

// addTargetedFaults adds faults that hit a process as it starts a specific activity. Most activities are
// too short to be hit by randomly timed faults.
func (g *generator) addTargetedFaults(r *rand.Rand) {
	if !g.opts.allowsExtraFaults() || len(g.plan.Faults) == 0 || random.OneIn(r, 2) {
		return
	}
	s := g.plan.Settings
	for range random.Between(r, 2, 6) {
		group := random.Pick(r, targetedFaultGroups...)
		at := minFaultStartTime + random.Between(r, 0, s.Duration*3/4)
		f := g.newRandomFault(r, fault.KindOf(fault.NewEffect(random.Pick(r, group.kinds...))), at)
		f.Trigger = random.Pick(r, group.triggers...)
		f.setVictimToEventSource()
		maybeSet(r, 2, &f.TriggerDelay, random.Between(r, 0, s.commitLatency()).Truncate(time.Microsecond))
		faults := []Fault{f}
		// A three-voter cluster can only lose one disk, so save that for the disk faults.
		if cause, needed := f.Trigger.CausingKind(); needed && !cause.RequiredCaps.Has(fault.CanSwapDisks) {
			faults = append(faults, g.newRandomFault(r, cause, at))
		}
		if f.StartAt >= s.Duration || !allFaultsApply(faults, g.plan.FirstClusterSpec()) {
			continue
		}
		for _, f := range faults {
			f.ID = len(g.plan.Faults) + 1
			g.plan.Faults = append(g.plan.Faults, f)
		}
	}
}

// setVictimToEventSource directs a fault at the process that triggers it.
func (f Fault) setVictimToEventSource() {
	for _, field := range f.Effect.Fields() {
		if field.Name == "who" || field.Name == "client" {
			field.Reset()
		}
	}
}
