package plan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

const (
	// minFaultStartTime is the earliest fault time. It lets clients acquire some locks first, because some
	// plans lose quorum for the rest of the run.
	minFaultStartTime = 2 * time.Second
	// maxFaultDuration is the maximum duration of a generated fault, unless its kind requires a longer one.
	maxFaultDuration = 10 * time.Second
	// minEnabledKindsPercent is the lowest nonzero percentage of fault kinds that a plan can enable. Plans at
	// that level also enable longTriggerKindsPercent of the long event-triggered kinds.
	minEnabledKindsPercent, longTriggerKindsPercent = 8, 35
	// shortTriggerKindsPercent is the percentage of short event-triggered kinds (see
	// fault.Event.IsShortOperation) that are enabled in any plan with faults.
	shortTriggerKindsPercent = 45
)

func (g *generator) scheduleFaults(r *rand.Rand) {
	timed, longTriggered, shortTriggered := g.pickFaultKinds(r)
	density := pickWeighted(r, []weightedChoice[int]{{3, 4}, {5, 10}, {3, 20}, {1, 40}})
	if len(longTriggered) > 0 {
		density = 4 // inject fewer faults, because events only fire while there is a leader
	}
	faults := slices.Concat(g.newFaultSeries(r, timed, density), g.newFaultSeries(r, longTriggered, 5))
	if s := g.plan.Settings; s.OldVersionVoters > 0 && len(faults) > 0 && len(g.opts.FaultKinds) == 0 &&
		g.opts.Capabilities.Has(fault.CanCrash) {
		faults = append(faults, g.newRandomFault(r, fault.KindOf(fault.NewEffect("rolling-restart")), s.UpgradeAt))
	}
	for _, kind := range shortTriggered {
		faults = append(faults, g.newInterruptingFaults(r, kind)...)
	}
	for i := range faults {
		faults[i].ID = i + 1
	}
	g.plan.Faults = faults
}

// appendMildFaultPhase appends a phase with many failed and reordered requests, but no crashes, to
// two thirds of the plans. A crash would erase state leaked by an error path before the liveness
// and leak checks could detect it.
func (g *generator) appendMildFaultPhase(r *rand.Rand) {
	const length = 8 * time.Second
	if !g.opts.allowsExtraFaults() || g.opts.Duration > 0 || random.OneIn(r, 3) {
		return
	}
	s := &g.plan.Settings
	stall := logUniformTime(r, 30*time.Millisecond, 3*time.Second)
	for _, spec := range []string{
		fmt.Sprintf("stall-streams share=%d%% by=%v", min(30, 8*time.Second/stall), stall),
		fmt.Sprintf("reset-streams share=%d%%", logUniformInt(r, 1, 4)),
		fmt.Sprintf("drop-connections every=%v", logUniformTime(r, 20*time.Millisecond, 300*time.Millisecond)),
		fmt.Sprintf("partition shape=flap who=follower every=%v", s.HeartbeatTimeout/2),
		"full-shares",
	} {
		if r.IntN(5) < 2 {
			g.addFault(s.Duration, length-time.Millisecond, spec)
		}
	}
	if random.OneIn(r, 2) { // unresponsive sessions recover or expire while Raft is rejecting entries
		cutOffTime := min(s.TTL/2, 2*time.Second)
		g.addFault(s.Duration, cutOffTime, "clients-cut-off")
		g.addFault(s.Duration+cutOffTime, 3*time.Second, "failed-transfer")
	}
	s.Duration += length
}

// prependDeposeLeaderPhase prepends a phase to half of the plans. The phase causes each rare event in turn, deposes the
// leader when it fires, and lets the cluster recover. Among other faults, there is usually no leader to depose.
func (g *generator) prependDeposeLeaderPhase(r *rand.Rand) {
	if len(g.plan.Faults) == 0 || g.opts.Duration > 0 || random.OneIn(r, 2) {
		return
	}
	s, at := g.plan.Settings, minFaultStartTime
	var phase []Fault
	// The disk comes first, because a three-voter cluster cannot lose one during a membership change.
	for _, event := range []fault.Event{
		fault.EventDiskSwapped, fault.EventVoterAdded, fault.EventVoterRemoved, fault.EventSessionUnresponsive,
	} {
		kinds := slices.DeleteFunc(fault.Kinds(),
			func(k fault.Kind) bool { return k.Trigger != event || !k.AppliesTo(g.plan.FirstClusterSpec()) })
		if len(kinds) == 0 {
			continue
		}
		f := g.newRandomFault(r, random.Pick(r, kinds...), at)
		f.TriggerDelay = randomTriggerDelay(r, s)
		cause, _ := event.CausingKind()
		phase = append(phase, f, Fault{StartAt: f.StartAt, Duration: f.Duration, Effect: fault.NewEffect(cause.Name)})
		at += (f.Duration + s.MaxOutage()).Round(time.Millisecond)
	}
	g.postponeFaults(at - minFaultStartTime)
	for _, f := range phase {
		f.ID = len(g.plan.Faults) + 1
		g.plan.Faults = append(g.plan.Faults, f)
	}
}

// moveHalfInitializedDiskFirst lets a half-initialized-disk fault run before the regular faults. It needs the initial
// members and two seconds without another fault, which the rest of a run rarely offers.
func (g *generator) moveHalfInitializedDiskFirst() {
	i := slices.IndexFunc(g.plan.Faults, func(f Fault) bool { return f.Effect.KindName() == "half-initialized-disk" })
	if i < 0 || g.opts.Duration > 0 {
		return
	}
	f := &g.plan.Faults[i]
	g.postponeFaults(fault.KindOf(f.Effect).MinDuration)
	f.StartAt = minFaultStartTime
}

// moveDiskCorruptionFirst lets a rot fault run before the regular faults, and adds a spare to replace its victim.
// Later, the cluster has often lost another disk, or lacks the leader to finish a membership change.
func (g *generator) moveDiskCorruptionFirst() {
	const replacementTime = 3 * time.Second
	i := slices.IndexFunc(g.plan.Faults, func(f Fault) bool { return f.KindName() == "rot" })
	if i < 0 || g.opts.Duration > 0 {
		return
	}
	f := &g.plan.Faults[i]
	g.plan.Settings.Spares++
	g.postponeFaults(f.Duration + replacementTime)
	f.StartAt = minFaultStartTime
}

// addEarlyRevocation adds a certificate revocation to the start of the plans that already have one. Among the
// regular faults, there is often no leader to commit it while the client's requests are in flight.
func (g *generator) addEarlyRevocation(r *rand.Rand) {
	const length = 3 * time.Second
	if !g.opts.allowsExtraFaults() || !g.plan.hasFaultKind("revoked-certificate") {
		return
	}
	clients := slices.DeleteFunc(g.plan.Clients(), func(name string) bool { return name == CanaryClient })
	g.addFault(minFaultStartTime, length, "revoked-certificate client="+random.Pick(r, clients...))
}

// chooseSoleVoterWait enables the wait in half of the plans.
func (g *generator) chooseSoleVoterWait() {
	g.plan.Settings.SoleVoterWaits = g.opts.Scene == SceneMixed && random.SplitMix64(g.seed^hashName("sole-voter-waits"))%2 == 0
}

// prependGrowthPhase prepends a phase to plans with one voter. It copies the voter's disk, adds voters, reverts
// the disk to the copy, and removes the new voters again. Random faults almost never form this sequence.
func (g *generator) prependGrowthPhase(r *rand.Rand) {
	// The node restarts after an eighth of the rollback fault, waits three seconds for its peers, and gets the
	// copy after half of the fault. The new voters must stay until it has its own disk back.
	const rollbackLength, firstPromotion, promotionInterval = 20 * time.Second, 6 * time.Second, 2 * time.Second
	const shrinkAt, length = rollbackLength + 3*time.Second, rollbackLength + 6*time.Second
	s := &g.plan.Settings
	if s.Voters > 1 || g.opts.Duration > 0 || g.plan.hasFaultKind("stolen-key") {
		return
	}
	newVoters := random.Pick(r, 1, 2, 2)
	s.SoleVoterWaits, s.Spares = true, max(s.Spares, newVoters-s.Nonvoters)
	g.postponeFaults(length)
	g.addFault(minFaultStartTime, rollbackLength, "rolled-back-disk who=n1")
	for i := range newVoters {
		at := firstPromotion + time.Duration(i)*promotionInterval
		g.addFault(minFaultStartTime+at, shrinkAt-at, "promote")
	}
}

// addFault parses a fault description and adds the fault if it applies to the cluster.
func (g *generator) addFault(at, length time.Duration, spec string) {
	text := fmt.Sprintf("plan 2\nseed 1\nfault %d at=%v for=%v %s\n", len(g.plan.Faults)+1, at, length, spec)
	for _, client := range g.plan.Clients() { // the fault may refer to a client
		text += "worker " + client + "/w1\n"
	}
	if faults := must(Parse(text)).Faults; allFaultsApply(faults, g.plan.FirstClusterSpec()) {
		g.plan.Faults = append(g.plan.Faults, faults...)
	}
}

// estimateSetupTime estimates the time until the first grants, given that every client first
// configures every namespace.
func (g *generator) estimateSetupTime() time.Duration {
	const otherRoundTrips = 16 // round trips for connecting, managing sessions and acquiring
	entries := len(g.plan.Clients())*len(g.plan.Namespaces) + otherRoundTrips
	return (time.Duration(entries) * g.plan.Settings.commitLatency()).Round(time.Millisecond)
}

// postponeFaults delays all faults. A run that loses quorum before the first grant tests nothing.
func (g *generator) postponeFaults(delay time.Duration) {
	s := &g.plan.Settings
	if delay <= 0 || g.opts.Scene != SceneMixed || g.opts.Duration > 0 {
		return
	}
	for i := range g.plan.Faults {
		g.plan.Faults[i].StartAt += delay
	}
	s.Duration += delay
	if s.OldVersionVoters > 0 {
		s.UpgradeAt += delay
	}
}

// newFaultSeries schedules faults of the given kinds throughout the run. On average, density/10 faults
// are active at a time.
func (g *generator) newFaultSeries(r *rand.Rand, kinds []fault.Kind, density int) []Fault {
	if len(kinds) == 0 {
		return nil
	}
	s := g.plan.Settings
	var faults, causes []Fault
	for at := minFaultStartTime + logUniformTime(r, time.Millisecond, 4*time.Second); at < s.Duration; {
		faultRNG := rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		// Use each kind once before repeating any.
		kind := kinds[len(faults)%len(kinds)]
		if len(faults) >= len(kinds) {
			kind = random.Pick(faultRNG, kinds...)
		}
		f := g.newRandomFault(faultRNG, kind, at)
		if f.Trigger != 0 {
			causes = append(causes, g.randomizeTrigger(faultRNG, &f)...)
		}
		faults = append(faults, f)
		gap := f.Duration * 10 / time.Duration(density)
		gap = logUniformTime(r, max(gap/4, 10*time.Millisecond), max(gap*2, 100*time.Millisecond))
		if unusedKinds := len(kinds) - len(faults); unusedKinds > 0 {
			gap = min(gap, (s.Duration-at)/time.Duration(unusedKinds+1)) // leave time for the remaining kinds
		}
		at += max(gap, time.Millisecond)
	}
	return append(faults, causes...)
}

// randomizeTrigger randomizes a fault's trigger and returns additional faults that cause the triggering events.
func (g *generator) randomizeTrigger(r *rand.Rand, f *Fault) (causes []Fault) {
	f.TriggerDelay = randomTriggerDelay(r, g.plan.Settings)
	at := f.StartAt
	provoke := func(e fault.Event) bool {
		cause, needed := e.CausingKind()
		if !g.opts.Capabilities.Has(cause.RequiredCaps) || !cause.AppliesTo(g.plan.FirstClusterSpec()) {
			return false
		}
		if needed {
			causes = append(causes, g.newRandomFault(r, cause, at))
			at += logUniformTime(r, 50*time.Millisecond, 2*time.Second)
		}
		return true
	}
	// Sometimes require another event to fire first in the same term. This is impossible for elections,
	// which start a new term.
	prior := random.Pick(r, fault.EventElected, fault.EventVoterAdded, fault.EventVoterRemoved,
		fault.EventDiskSwapped, fault.EventSessionUnresponsive)
	if f.Trigger != fault.EventElected && random.OneIn(r, 3) && provoke(prior) {
		f.PriorEvent = prior
	}
	provoke(f.Trigger)
	return causes
}

// randomTriggerDelay returns the time from an event to its fault: zero, a few round trips, or up to a second.
func randomTriggerDelay(r *rand.Rand, s Settings) time.Duration {
	fewRoundTrips := random.Between(r, 0, 4*(s.Latency+s.Jitter+s.SyncLatency)).Round(time.Microsecond)
	return random.Pick(r, 0, fewRoundTrips, logUniformTime(r, time.Millisecond, time.Second))
}

// newInterruptingFaults generates a fault that interrupts a short operation, such as storing a vote. If necessary,
// it adds a second fault to provoke that operation.
func (g *generator) newInterruptingFaults(r *rand.Rand, kind fault.Kind) []Fault {
	s := g.plan.Settings
	electionTime := 3 * s.HeartbeatTimeout
	at := minFaultStartTime + logUniformTime(r, time.Millisecond, s.Duration/2)
	if kind.RequiredCaps.Has(fault.CanChangeMembers) || kind.RequiredCaps.Has(fault.CanSwapDisks) {
		at = random.Between(r, s.Duration/2, s.Duration*3/4) // run late, because a three-voter cluster cannot lose a disk afterward
	}
	f := g.newRandomFault(r, kind, at)
	f.setVictimToEventSource()
	f.Duration = kind.MinDuration + random.Between(r, 0, 2*s.HeartbeatTimeout).Round(time.Millisecond)
	if kind.RequiredCaps.Has(fault.CanStallDisk) {
		f.Duration += electionTime
	}
	f.TriggerDelay = random.Between(r, 0, s.SyncLatency).Truncate(time.Microsecond)
	cause, needed := kind.Trigger.CausingKind()
	if !needed {
		return []Fault{f}
	}
	causeFault := g.newRandomFault(r, cause, at)
	if causeFault.Duration > 0 {
		causeFault.Duration = max(cause.MinDuration, electionTime)
	}
	return []Fault{f, causeFault}
}

// pickFaultKinds selects the seed's fault kinds, in random order. Kinds are hashed independently, so adding one
// does not affect the others. Long event-triggered faults are only used in seeds with few timed kinds,
// because other runs are rarely healthy for long enough.
func (g *generator) pickFaultKinds(r *rand.Rand) (timed, longTriggered, shortTriggered []fault.Kind) {
	cluster := g.plan.FirstClusterSpec()
	// The percentage of kinds to enable.
	percent := pickWeighted(r, []weightedChoice[int]{{1, 0}, {3, minEnabledKindsPercent}, {6, 20}, {2, 45}})
	type ranked struct {
		kind fault.Kind
		rank uint64
	}
	var enabled []ranked
	for _, k := range fault.Kinds() {
		rank := random.SplitMix64(g.seed ^ hashName(k.Name))
		forced := k.MatchesAnyName(g.opts.FaultKinds)
		switch {
		case !g.opts.Capabilities.Has(k.RequiredCaps) || !k.AppliesTo(cluster):
		case len(g.opts.FaultKinds) > 0 && !forced:
		case !g.plan.Settings.Transport.Capabilities().Has(k.RequiredCaps):
		case k.Trigger.IsShortOperation():
			if forced || percent > 0 && rank%100 < shortTriggerKindsPercent {
				shortTriggered = append(shortTriggered, k)
			}
		case forced, k.Trigger == 0 && int(rank%100) < percent, k.DoubleSelectionWeight && int(rank%100) < 2*percent,
			k.Trigger != 0 && percent == minEnabledKindsPercent && rank%100 < longTriggerKindsPercent:
			rank /= 2
			if k.Trigger == fault.EventDiskSwapped || k.RequiredCaps.Has(fault.CanSwapDisks|fault.CanReplaceDisks) {
				// Schedule these first. A three-voter cluster cannot safely lose a disk during a membership change.
				rank >>= 32
			} else if k.RequiredCaps.Has(fault.CanSwapDisks) {
				// Schedule these last, because a lost disk plus a crash can cause quorum loss.
				rank |= 1 << 63
			}
			enabled = append(enabled, ranked{k, rank})
		}
	}
	slices.SortFunc(enabled, func(a, b ranked) int { return cmp.Compare(a.rank, b.rank) })
	for _, p := range enabled {
		if p.kind.Trigger == 0 {
			timed = append(timed, p.kind)
		} else {
			longTriggered = append(longTriggered, p.kind)
		}
	}
	return timed, longTriggered, shortTriggered
}

// hashName returns the 64-bit FNV-1a hash of a name.
func hashName(name string) uint64 {
	h := uint64(14695981039346656037)
	for _, b := range []byte(name) {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return h
}

func (g *generator) newRandomFault(r *rand.Rand, kind fault.Kind, at time.Duration) Fault {
	f := Fault{StartAt: at.Round(time.Millisecond), Trigger: kind.Trigger, Effect: fault.NewEffect(kind.Name)}
	for _, field := range f.Effect.Fields() {
		fieldRNG := rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		field.Randomize(fieldRNG)
	}
	if kind.MinDuration == 0 {
		return f
	}
	f.Duration = logUniformTime(r, kind.MinDuration, max(maxFaultDuration, 2*kind.MinDuration))
	switch kind.DurationClass {
	case fault.DurationClassAny:
	case fault.DurationClassNearTTL:
		f.Duration = durationNearTTL(r, g.plan.Settings)
	case fault.DurationClassPastTTL:
		f.Duration = durationPastTTL(r, g.plan.Settings)
	}
	return f
}

func durationPastTTL(r *rand.Rand, s Settings) time.Duration {
	return (s.TTL + random.Between(r, s.TTL/20, s.TTL)).Round(time.Millisecond)
}

// durationNearTTL returns a random duration, biased toward the session validity period and TTL.
func durationNearTTL(r *rand.Rand, s Settings) time.Duration {
	return pickWeighted(r, []weightedChoice[time.Duration]{
		{2, logUniformTime(r, 200*time.Millisecond, s.TTL)},
		{1, random.Between(r, s.TTL/2, s.TTL).Round(time.Millisecond)},
		{2, durationPastTTL(r, s)},
	})
}
