package fault

import (
	"context"
	"errors"
	"slices"
	"time"
)

// Faults that impersonate nodes or make disks lose votes and acknowledged writes. None of them may
// cause split brain.
var identityKinds = []Kind{
	{
		Name: "foreign-nodes", Family: membership, Needs: CanIntrude, MinDuration: time.Second,
		Tests: notOutvoted,
		Does:  "new nodes are configured to form a cluster with members of the running one",
		Heals: "the new nodes are removed",
		takes: []parameter{newNodes, knownMembers},
		begin: foreignNodes,
	},
	{
		Name: "rival-cluster", Family: membership, Needs: CanIntrude | CanAnnex, MinDuration: 2 * time.Second,
		Tests: oneClusterPerDisk,
		Does:  "new nodes form a cluster of the same name and add a member of the running cluster to it",
		Heals: "the new nodes are removed",
		takes: []parameter{newNodes},
		begin: rivalCluster,
	},
	{
		Name: "stolen-key", Family: membership, Needs: CanIntrude | CanLie, MinDuration: time.Second,
		Tests: nonMemberRejected,
		Does: "an attacker with a non-member's node key claims to have the newest log, " +
			"and sends every type of peer request",
		Heals: "the attacker stops",
		begin: stolenKey,
	},
	{
		Name: "cloned-disk", Family: disk, Needs: CanIntrude, MinDuration: time.Second, when: severalVoters,
		Tests: copiesDoNotVote,
		Does:  "a second process starts at another address with a copy of a node's disk, while no other fault affects a node",
		Heals: "the second process is removed",
		takes: []parameter{anyNode},
		begin: clonedDisk,
	},
	{
		Name: "copied-cluster", Family: disk, Needs: CanIntrude | CanRestore, MinDuration: 8 * time.Second,
		Tests: movedCopiesWait,
		Does:  "copies of up to three voters' disks start at new addresses, in a site that cannot reach the originals",
		Heals: "the copies are removed",
		begin: copiedCluster,
	},
	{
		Name: "rolled-back-disk", Family: disk, Needs: CanExchange | CanCrash, MinDuration: 2 * time.Second, when: severalVoters,
		Tests: copiesDoNotVote, Often: true,
		Does:  "a node is started with an old copy of its disk, while no other fault affects a node",
		Heals: "the node gets its original disk back",
		takes: []parameter{anyNode},
		begin: rolledBackDisk,
	},
	{
		Name: "replaced-disk", Family: disk, Needs: CanExchange | CanReplace, MinDuration: 4 * time.Second, when: threeVoters,
		Tests: copiesDoNotVote,
		Does:  "a voter loses its disk and gets a new one, and is later started with the old disk, while no other fault affects a node",
		Heals: "the node gets the new disk back",
		takes: []parameter{anyNode},
		begin: replacedDisk,
	},
	{
		Name: "wiped-minority", Family: disk, Needs: CanExchange, MinDuration: time.Second, when: threeVoters,
		Tests: copiesDoNotVote,
		Does:  "a minority of the voters lose all data and restart with the same configuration",
		Heals: "the new disks replace the old ones if the target supports it",
		takes: []parameter{disks, rejected},
		begin: wipedMinority,
	},
	{
		Name: "wiped-majority", Family: disk, Needs: CanExchange, MinDuration: time.Second, when: threeVoters, Often: true,
		Tests: copiesDoNotVote,
		Does:  "a majority of the voters return with empty disks, and the cluster stops serving",
		Heals: "the nodes get their original disks back",
		begin: wipedMajority,
	},
	{
		Name: "lost-volumes", Family: disk, Needs: CanExchange, MinDuration: time.Second,
		Tests: noNewCluster,
		Does:  "all voters restart with empty disks, and the cluster stops serving",
		Heals: "the nodes get their original disks back",
		begin: lostVolumes,
	},
}

func threeVoters(c Cluster) bool { return len(c.Voters) >= 3 }

// intrude starts intruders on unused machines and returns their names. They are killed when the fault
// heals. The callback builds each intruder from its name and the full list of names.
func (in *Injection) intrude(some int, of func(name string, all []string) Intruder) ([]string, error) {
	o := in.ongoing
	o.mu.Lock()
	defer o.mu.Unlock()
	names := slices.DeleteFunc(slices.Clone(intruders), o.intruders.held)
	if len(names) < some {
		return nil, errNoVictim
	}
	names = names[:some]
	return names, in.each(names, func(name string) {
		o.intruders.set(name, in.id, struct{}{})
		o.note(o.target.Intrude(of(name, names)))
		in.onHeal("intruder", name, func() { in.expel(name) })
	})
}

// intrudes reports whether this fault's intruders are still running. Once they stop, another fault may
// reuse their names.
func (in *Injection) intrudes() bool {
	in.ongoing.mu.Lock()
	defer in.ongoing.mu.Unlock()
	return in.ongoing.intruders.holder(in.id)
}

// expel kills an intruder.
func (in *Injection) expel(name string) {
	in.ongoing.mu.Lock()
	defer in.ongoing.mu.Unlock()
	in.ongoing.expelLocked(in.id, name)
}

// exchange swaps out a node's disk until the fault heals.
func (in *Injection) exchange(node string, with Contents) {
	in.ongoing.mu.Lock()
	defer in.ongoing.mu.Unlock()
	in.ongoing.exchangeLocked(in.id, node, with)
	in.onHeal("contents", node, func() { in.ongoing.giveBack(in.id, node) })
}

// sound returns the voters whose original disks are intact.
func (in *Injection) sound() []string {
	return slices.DeleteFunc(in.voters(), func(name string) bool { return !in.ongoing.ownDisk(name) })
}

// undisturbedPoll is how often a fault checks whether all other faults have healed.
const undisturbedPoll = 100 * time.Millisecond

// whenUndisturbed calls do as soon as no other fault affects a node.
func (in *Injection) whenUndisturbed(do func()) {
	if in.ongoing.undisturbed() {
		do()
		return
	}
	in.after(undisturbedPoll, func() { in.whenUndisturbed(do) })
}

// whenCopyDetectable is like whenUndisturbed, but also waits until the cluster can distinguish a copy
// of the node's disk from the original.
func (in *Injection) whenCopyDetectable(node string, do func()) {
	in.whenUndisturbed(func() {
		if !in.ongoing.hasJoined(node) {
			in.after(undisturbedPoll, func() { in.whenCopyDetectable(node, do) })
			return
		}
		do()
	})
}

func foreignNodes(in *Injection, v values) error {
	named := in.some(in.members(), v.members)
	if len(named) == 0 {
		return errNoVictim
	}
	in.affects(named...)
	_, err := in.intrude(v.nodes, func(name string, all []string) Intruder {
		return Intruder{Name: name, Members: slices.Concat(named, all)}
	})
	return err
}

// rivalCluster starts a second cluster that tries to add one of the existing nodes. It picks a node
// that has data, because any cluster is allowed to add an empty node.
func rivalCluster(in *Injection, v values) error {
	one, err := in.aim(aimAny, in.sound())
	if err != nil {
		return err
	}
	rivals, err := in.intrude(v.nodes, func(name string, all []string) Intruder {
		return Intruder{Name: name, Members: all}
	})
	if err != nil {
		return err
	}
	in.ongoing.endBeforeNextFault(rivals[0], func() {
		for _, rival := range rivals {
			in.ongoing.expelLocked(in.id, rival)
		}
	})
	in.spawn(func(ctx context.Context) {
		in.retry(ctx, func(ctx context.Context) error {
			var problems []error
			for _, rival := range rivals {
				if !in.intrudes() {
					return errNoVictim
				}
				err := in.target.Annex(ctx, rival, one)
				if err == nil {
					return nil
				}
				problems = append(problems, err)
			}
			return errors.Join(problems...)
		})
	})
	return nil
}

func stolenKey(in *Injection, _ values) error {
	_, err := in.intrude(1, func(name string, _ []string) Intruder { return Intruder{Name: name, Lies: true} })
	return err
}

func clonedDisk(in *Injection, v values) error {
	if len(in.voters()) < 2 {
		return errNoVictim // a clone can only be detected by another voter
	}
	one, err := in.aim(v.who, in.alive())
	if err != nil {
		return err
	}
	in.whenCopyDetectable(one, func() { in.impersonate(Intruder{CopyOf: one}) })
	return nil
}

func copiedCluster(in *Injection, _ values) error {
	originals := in.some(in.sound(), len(intruders))
	if len(originals) == 0 {
		return errNoVictim
	}
	_, err := in.intrude(len(originals), func(name string, all []string) Intruder {
		site := make(map[string]string)
		for i, original := range originals {
			site[original] = all[i]
		}
		return Intruder{Name: name, CopyOf: originals[slices.Index(all, name)], Site: site}
	})
	return err
}

// impersonate starts an intruder under a node's name. The intruder is killed before any other fault
// affects a node.
func (in *Injection) impersonate(s Intruder) {
	names, err := in.intrude(1, func(name string, _ []string) Intruder {
		s.Name = name
		return s
	})
	if err == nil {
		in.ongoing.endBeforeNextFault(names[0], func() { in.ongoing.expelLocked(in.id, names[0]) })
	}
}

// rolledBackDisk restarts the node between the copy and the rollback, so that the leader has seen a
// newer disk state than the copy.
func rolledBackDisk(in *Injection, v values) error {
	one, err := in.aim(v.who, in.sound())
	if err != nil || len(in.voters()) < 2 {
		return errNoVictim
	}
	in.crash(one, UnsyncedKept)
	in.ongoing.copyDisk(one)
	in.after(in.lasts/8, func() { in.up(one) })
	in.after(in.lasts/2, func() { in.rollBack(one) })
	return nil
}

func replacedDisk(in *Injection, v values) error {
	one, err := in.aim(v.who, slices.DeleteFunc(in.sound(), func(name string) bool { return !in.ongoing.canSpare(name, true /* losing */) }))
	if err != nil {
		return err
	}
	in.ongoing.copyDisk(one)
	in.ongoing.wipe(in.id, one)
	in.after(in.lasts/4, func() { in.renew(one) })
	in.after(in.lasts/2, func() { in.rollBack(one) })
	return nil
}

// renew asks the cluster to accept a wiped node's new disk.
func (in *Injection) renew(one string) {
	in.change(func(ctx context.Context) error {
		if !in.ongoing.Gone(one) {
			return errNoVictim // a restored cluster has accepted the new disk
		}
		return in.target.Replace(ctx, one)
	}, in.returning(one))
	in.spawn(func(ctx context.Context) { // the node may return long after the operator has stopped waiting
		for in.target.Wait(ctx, in.target.Now()+undisturbedPoll) == nil && in.ongoing.Gone(one) {
			_ = in.returning(one)(ctx) // retried by the loop
		}
	})
}

// rollBack restarts a node with the old copy of its disk.
func (in *Injection) rollBack(one string) {
	in.whenCopyDetectable(one, func() {
		if !in.ongoing.copyOf(one) {
			return
		}
		if !in.ongoing.ownDisk(one) || !in.caughtUp(one) {
			in.after(undisturbedPoll, func() { in.rollBack(one) })
			return
		}
		in.exchange(one, ContentsOld)
		in.ongoing.endBeforeNextFault(one, func() { in.ongoing.exchangeLocked(in.id, one, ContentsOwn) })
	})
}

func wipedMinority(in *Injection, v values) error {
	var wiped []string
	for _, one := range in.some(in.sound(), 1<<10) {
		if len(wiped) < v.disks && in.ongoing.canSpare(one, true /* losing */) {
			in.affects(one)
			in.ongoing.wipe(in.id, one)
			wiped = append(wiped, one)
		}
	}
	if len(wiped) == 0 {
		return errNoVictim
	}
	if v.rejected || !in.ongoing.can.Has(CanReplace) {
		return nil
	}
	in.healing = append(in.healing, func() {
		for _, one := range wiped {
			in.renew(one)
		}
	})
	return nil
}

// returning creates a function that succeeds once the replaced node is a voter again and has caught up.
func (in *Injection) returning(node string) func(context.Context) error {
	return func(context.Context) error {
		if !slices.Contains(in.voters(), node) || !in.caughtUp(node) {
			return errBehind
		}
		in.ongoing.whole(node)
		return nil
	}
}

func wipedMajority(in *Injection, _ values) error {
	voters := in.some(in.sound(), 1<<10)
	if len(voters) < max(3, len(in.voters())) {
		return errNoVictim
	}
	return in.each(voters[:len(voters)/2+1], func(node string) { in.exchange(node, ContentsNone) })
}

func lostVolumes(in *Injection, _ values) error {
	voters := in.sound()
	if len(voters) < len(in.voters()) {
		return errNoVictim
	}
	return in.each(voters, func(node string) { in.exchange(node, ContentsNone) })
}
