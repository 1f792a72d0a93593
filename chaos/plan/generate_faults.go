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
	// firstFault is the earliest fault time. It lets clients acquire some locks first, because some
	// plans lose quorum for the rest of the run.
	firstFault = 2 * time.Second
	// maxFaultDuration is the maximum duration of a generated fault, unless its kind requires a longer one.
	maxFaultDuration = 10 * time.Second
	// fewKinds is the lowest nonzero percentage of fault kinds that a plan can enable. Plans at that
	// level also enable pairShare percent of the long event-triggered kinds.
	fewKinds, pairShare = 8, 35
	// stepShare is the percentage of short event-triggered kinds (see fault.Event.IsStep) that are
	// enabled in any plan with faults.
	stepShare = 45
)

// faults generates the fault schedule.
func (d *generator) faults(r *rand.Rand) {
	timed, pairs, steps := d.kinds(r)
	busy := generate(r, []weighted[int]{{3, 4}, {5, 10}, {3, 20}, {1, 40}})
	if len(pairs) > 0 {
		busy = 4 // inject fewer faults, because events only fire while there is a leader
	}
	all := slices.Concat(d.series(r, timed, busy), d.series(r, pairs, 5))
	if s := d.plan.Settings; s.OldVoters > 0 && len(all) > 0 && len(d.limits.Kinds) == 0 && d.limits.Can.Has(fault.CanCrash) {
		all = append(all, d.fault(r, fault.KindOf(fault.New("rolling-restart")), s.UpgradeAt))
	}
	for _, kind := range steps {
		all = append(all, d.interrupt(r, kind)...)
	}
	for i := range all {
		all[i].ID = i + 1
	}
	d.plan.Faults = all
}

// mildFaults appends a phase with many failed and reordered requests, but no crashes, to two thirds of the
// plans. A crash would erase state leaked by an error path before the liveness and leak checks could detect it.
func (d *generator) mildFaults(r *rand.Rand) {
	const length = 8 * time.Second
	if !d.limits.allowExtras() || d.limits.Duration > 0 || random.OneIn(r, 3) {
		return
	}
	s := &d.plan.Settings
	stall := logTime(r, 30*time.Millisecond, 3*time.Second)
	for _, what := range []string{
		fmt.Sprintf("stall-streams share=%d%% by=%v", min(30, 8*time.Second/stall), stall),
		fmt.Sprintf("reset-streams share=%d%%", logInt(r, 1, 4)),
		fmt.Sprintf("drop-connections every=%v", logTime(r, 20*time.Millisecond, 300*time.Millisecond)),
		fmt.Sprintf("partition shape=flap who=follower every=%v", s.HeartbeatTimeout/2),
		"full-shares",
	} {
		if r.IntN(5) < 2 {
			d.addFault(s.Duration, length-time.Millisecond, what)
		}
	}
	if random.OneIn(r, 2) { // unresponsive sessions recover or expire while Raft is rejecting entries
		silence := min(s.TTL/2, 2*time.Second)
		d.addFault(s.Duration, silence, "clients-cut-off")
		d.addFault(s.Duration+silence, 3*time.Second, "failed-transfer")
	}
	s.Duration += length
}

// deposeOnRareEvents prepends a phase to half of the plans. The phase causes each rare event in turn, deposes the
// leader when it fires, and lets the cluster recover. Among other faults, there is usually no leader to depose.
func (d *generator) deposeOnRareEvents(r *rand.Rand) {
	if len(d.plan.Faults) == 0 || d.limits.Duration > 0 || random.OneIn(r, 2) {
		return
	}
	s, at := d.plan.Settings, firstFault
	var phase []Fault
	// The disk comes first, because a three-voter cluster cannot lose one after a membership change.
	for _, event := range []fault.Event{fault.EventOtherDisk, fault.EventVoteGiven, fault.EventVoteTaken, fault.EventSilence} {
		kinds := slices.DeleteFunc(fault.Kinds(), func(k fault.Kind) bool { return k.On != event || !k.Possible(d.plan.Cluster()) })
		if len(kinds) == 0 {
			continue
		}
		f := d.fault(r, random.Pick(r, kinds...), at)
		f.Delay = triggerDelay(r, s)
		cause, _ := event.Cause()
		phase = append(phase, f, Fault{At: f.At, For: f.For, What: fault.New(cause.Name)})
		at += (f.For + s.MaxOutage()).Round(time.Millisecond)
	}
	d.postpone(at - firstFault)
	for _, f := range phase {
		f.ID = len(d.plan.Faults) + 1
		d.plan.Faults = append(d.plan.Faults, f)
	}
}

// addFault parses a fault description and adds the fault if it applies to the cluster.
func (d *generator) addFault(at, length time.Duration, what string) {
	text := fmt.Sprintf("plan 2\nseed 1\nfault %d at=%v for=%v %s\n", len(d.plan.Faults)+1, at, length, what)
	for _, client := range d.plan.Clients() { // the fault may refer to a client
		text += "worker " + client + "/w1\n"
	}
	if faults := must(Parse(text)).Faults; possible(faults, d.plan.Cluster()) {
		d.plan.Faults = append(d.plan.Faults, faults...)
	}
}

// setUpTime estimates the time until the first grants, given that every client first configures every namespace.
func (d *generator) setUpTime() time.Duration {
	const others = 16 // round trips for connecting, managing sessions and acquiring
	entries := len(d.plan.Clients())*len(d.plan.Namespaces) + others
	return (time.Duration(entries) * d.plan.Settings.entryTime()).Round(time.Millisecond)
}

// postpone delays all faults. A run that loses quorum before the first grant tests nothing.
func (d *generator) postpone(late time.Duration) {
	s := &d.plan.Settings
	if late <= 0 || d.limits.Scene != SceneMixed || d.limits.Duration > 0 {
		return
	}
	for i := range d.plan.Faults {
		d.plan.Faults[i].At += late
	}
	s.Duration += late
	if s.OldVoters > 0 {
		s.UpgradeAt += late
	}
}

// series schedules faults of the given kinds throughout the run. On average, busy/10 faults are active
// at a time.
func (d *generator) series(r *rand.Rand, kinds []fault.Kind, busy int) []Fault {
	if len(kinds) == 0 {
		return nil
	}
	s := d.plan.Settings
	var all, causes []Fault
	for at := firstFault + logTime(r, time.Millisecond, 4*time.Second); at < s.Duration; {
		own := rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		// Use each kind once before repeating any.
		kind := kinds[len(all)%len(kinds)]
		if len(all) >= len(kinds) {
			kind = random.Pick(own, kinds...)
		}
		f := d.fault(own, kind, at)
		if f.On != 0 {
			causes = append(causes, d.addTrigger(own, &f)...)
		}
		all = append(all, f)
		gap := f.For * 10 / time.Duration(busy)
		gap = logTime(r, max(gap/4, 10*time.Millisecond), max(gap*2, 100*time.Millisecond))
		if missing := len(kinds) - len(all); missing > 0 {
			gap = min(gap, (s.Duration-at)/time.Duration(missing+1)) // leave time for the remaining kinds
		}
		at += max(gap, time.Millisecond)
	}
	return append(all, causes...)
}

// addTrigger randomizes a fault's trigger and returns additional faults that cause the triggering events.
func (d *generator) addTrigger(r *rand.Rand, f *Fault) (causes []Fault) {
	f.Delay = triggerDelay(r, d.plan.Settings)
	at := f.At
	bring := func(e fault.Event) bool {
		cause, needed := e.Cause()
		if !d.limits.Can.Has(cause.Needs) || !cause.Possible(d.plan.Cluster()) {
			return false
		}
		if needed {
			causes = append(causes, d.fault(r, cause, at))
			at += logTime(r, 50*time.Millisecond, 2*time.Second)
		}
		return true
	}
	// Sometimes require another event to fire first in the same term. This is impossible for elections,
	// which start a new term.
	first := random.Pick(r, fault.EventElected, fault.EventVoteGiven, fault.EventVoteTaken, fault.EventOtherDisk, fault.EventSilence)
	if f.On != fault.EventElected && random.OneIn(r, 3) && bring(first) {
		f.Since = first
	}
	bring(f.On)
	return causes
}

// triggerDelay returns the time from an event to its fault: zero, a few round trips, or up to a second.
func triggerDelay(r *rand.Rand, s Settings) time.Duration {
	trips := random.Between(r, 0, 4*(s.Latency+s.Jitter+s.SyncTime)).Round(time.Microsecond)
	return random.Pick(r, 0, trips, logTime(r, time.Millisecond, time.Second))
}

// interrupt generates a fault that interrupts a short operation, such as storing a vote. If necessary,
// it adds a second fault to provoke that operation.
func (d *generator) interrupt(r *rand.Rand, kind fault.Kind) []Fault {
	s := d.plan.Settings
	election := 3 * s.HeartbeatTimeout
	at := firstFault + logTime(r, time.Millisecond, s.Duration/2)
	if kind.Needs.Has(fault.CanChangeMembers) || kind.Needs.Has(fault.CanExchange) {
		at = random.Between(r, s.Duration/2, s.Duration*3/4) // run late, because a three-voter cluster cannot lose a disk afterward
	}
	f := d.fault(r, kind, at)
	f.aimAtSubject()
	f.For = kind.MinDuration + random.Between(r, 0, 2*s.HeartbeatTimeout).Round(time.Millisecond)
	if kind.Needs.Has(fault.CanStallDisk) {
		f.For += election
	}
	f.Delay = random.Between(r, 0, s.SyncTime).Truncate(time.Microsecond)
	cause, needed := kind.On.Cause()
	if !needed {
		return []Fault{f}
	}
	provocation := d.fault(r, cause, at)
	if provocation.For > 0 {
		provocation.For = max(cause.MinDuration, election)
	}
	return []Fault{f, provocation}
}

// kinds selects the seed's fault kinds, in random order. Kinds are hashed independently, so adding one
// does not affect the others. Long event-triggered faults are only used in seeds with few timed kinds,
// because other runs are rarely healthy for long enough.
func (d *generator) kinds(r *rand.Rand) (timed, pairs, steps []fault.Kind) {
	cluster := d.plan.Cluster()
	// share is the percentage of kinds to enable.
	share := generate(r, []weighted[int]{{1, 0}, {3, fewKinds}, {6, 20}, {2, 45}})
	type ranked struct {
		kind fault.Kind
		rank uint64
	}
	var present []ranked
	for _, k := range fault.Kinds() {
		rank := random.Mix(d.seed ^ hash(k.Name))
		forced := k.Among(d.limits.Kinds)
		switch {
		case !d.limits.Can.Has(k.Needs) || !k.Possible(cluster):
		case len(d.limits.Kinds) > 0 && !forced:
		case !d.plan.Settings.Transport.Can().Has(k.Needs):
		case k.On.IsStep():
			if forced || share > 0 && rank%100 < stepShare {
				steps = append(steps, k)
			}
		case forced, k.On == 0 && int(rank%100) < share, k.Often && int(rank%100) < 2*share,
			k.On != 0 && share == fewKinds && rank%100 < pairShare:
			rank /= 2
			if k.On == fault.EventOtherDisk || k.Needs.Has(fault.CanExchange|fault.CanReplace) {
				// Schedule these first. A three-voter cluster cannot safely lose a disk after a membership change.
				rank >>= 32
			} else if k.Needs.Has(fault.CanExchange) {
				// Schedule these last, because a lost disk plus a crash can cause quorum loss.
				rank |= 1 << 63
			}
			present = append(present, ranked{k, rank})
		}
	}
	slices.SortFunc(present, func(a, b ranked) int { return cmp.Compare(a.rank, b.rank) })
	for _, p := range present {
		if p.kind.On == 0 {
			timed = append(timed, p.kind)
		} else {
			pairs = append(pairs, p.kind)
		}
	}
	return timed, pairs, steps
}

// hash returns the 64-bit FNV-1a hash of a name.
func hash(name string) uint64 {
	h := uint64(14695981039346656037)
	for _, b := range []byte(name) {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return h
}

func (d *generator) fault(r *rand.Rand, kind fault.Kind, at time.Duration) Fault {
	f := Fault{At: at.Round(time.Millisecond), On: kind.On, What: fault.New(kind.Name)}
	for _, value := range f.What.Fields() {
		own := rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		value.Likely(own)
	}
	if kind.MinDuration == 0 {
		return f
	}
	f.For = logTime(r, kind.MinDuration, max(maxFaultDuration, 2*kind.MinDuration))
	switch kind.Lasts {
	case fault.SpanAny:
	case fault.SpanAboutTTL:
		f.For = aboutTTL(r, d.plan.Settings)
	case fault.SpanPastTTL:
		f.For = pastTTL(r, d.plan.Settings)
	}
	return f
}

// pastTTL returns a duration long enough for a typical session to expire.
func pastTTL(r *rand.Rand, s Settings) time.Duration {
	return (s.TTL + random.Between(r, s.TTL/20, s.TTL)).Round(time.Millisecond)
}

// aboutTTL returns a random duration, biased toward the session validity period and TTL.
func aboutTTL(r *rand.Rand, s Settings) time.Duration {
	return generate(r, []weighted[time.Duration]{
		{2, logTime(r, 200*time.Millisecond, s.TTL)}, {1, random.Between(r, s.TTL/2, s.TTL).Round(time.Millisecond)}, {2, pastTTL(r, s)},
	})
}
