package identity

import (
	"maps"
	"slices"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// form advances the formation of a cluster as far as the introductions received so far allow:
//
//  1. All members have said that they have no data, have sent the same member list, and have named
//     their disks. The node writes the charter: members, addresses and disks. The charter never
//     changes.
//  2. All members have said that they have this charter. The node writes the first configuration.
//
// A disk belongs to at most one charter, and a cluster starts only when all disks of its charter
// have it. Two clusters therefore never share a disk, even if the formation is interrupted. k.mu is
// held.
func (k *Keeper) form() *lockstepv1.Problem {
	mine := sortedMembers(k.cfg.Members)
	if len(mine) == 0 {
		return notYet("%s has an empty disk and no member list: it waits until cluster %q adds it (`lockstep members add %s ADDRESS`)",
			k.cfg.Node, k.cfg.Cluster, k.cfg.Node)
	}
	if why := k.takenAlready(); why != nil {
		return why
	}
	if why := k.existedBefore(mine); why != nil {
		return why
	}
	charter := slices.Clone(mine)
	var missing []string
	for i, m := range mine {
		charter[i].Disk = k.record.Disk
		if m.Node == k.cfg.Node {
			continue
		}
		intro := k.heard[m.Node]
		if intro == nil {
			missing = append(missing, m.Node)
			continue
		}
		if !sameList(intro.GetMembers(), mine) {
			return problem("%s and %s do not agree on the members of the new cluster %q: %s has %s, %s has %s; give all of them the same list",
				k.cfg.Node, m.Node, k.cfg.Cluster, k.cfg.Node, formatMembers(k.members()), m.Node, formatMembers(intro.GetMembers()))
		}
		charter[i].Disk = intro.GetDisk()
	}
	if len(missing) > 0 {
		return notYet("%s waits for %s, to form the new cluster %q with them: all members have to run, and reach each other",
			k.cfg.Node, strings.Join(missing, ", "), k.cfg.Cluster)
	}
	if k.record.Cluster == "" && k.deps.Clock.Since(k.opened) < k.cfg.FormAfter {
		return notYet("%s will form the new cluster %q in a moment, unless it finds a node with data of that cluster", k.cfg.Node, k.cfg.Cluster)
	}
	return k.agree(charter)
}

// takenAlready returns why this node cannot form a new cluster if another node has data of a
// cluster with the same name. It returns nil if no such node is known. That cluster may list this
// node as a member although this node's member list does not name it.
func (k *Keeper) takenAlready() *lockstepv1.Problem {
	for _, node := range slices.Sorted(maps.Keys(k.heard)) {
		intro := k.heard[node]
		if intro.GetClusterId() == "" || intro.GetForming() || intro.GetClusterId() == k.record.Cluster {
			continue
		}
		if rejected := k.invited(node, intro); rejected != nil {
			return rejected
		}
		return notYet("%s joins cluster %q as soon as it is connected to %s again", k.cfg.Node, k.cfg.Cluster, node)
	}
	return nil
}

// existedBefore returns why no new cluster may be formed if a member sees traces of an earlier one, and otherwise nil. Supervisors
// restart nodes on empty volumes without asking anybody, and an empty cluster would have none of the old locks and permissions.
func (k *Keeper) existedBefore(members []member) *lockstepv1.Problem {
	for _, m := range members {
		traces := k.heard[m.Node].GetTraces()
		if m.Node == k.cfg.Node {
			traces = k.cfg.Traces
		}
		if traces != "" {
			return problem("cluster %q has existed before, so no new one is formed: %s has no data, but finds %s", k.cfg.Cluster, m.Node, traces)
		}
	}
	return nil
}

// agree commits this disk to a charter. It writes the first configuration once all other disks are
// committed too.
func (k *Keeper) agree(charter []member) *lockstepv1.Problem {
	id := clusterID(k.cfg.Cluster, k.cfg.Epoch, charter)
	var undecided []string
	for _, m := range charter {
		theirs := k.heard[m.Node].GetClusterId()
		if m.Node == k.cfg.Node {
			theirs = k.record.Cluster
		}
		switch theirs {
		case "":
			undecided = append(undecided, m.Node)
		case id:
		default:
			return problem("the new cluster %q cannot be formed: "+
				"%s was to form it with other disks, one of which has been wiped or exchanged since; "+
				"nothing has been granted yet: remove the data directories of %s and start them again", k.cfg.Cluster, m.Node, names(k.members()))
		}
	}
	if k.record.Cluster == "" {
		k.record.Cluster, k.record.Charter = id, charter
		save(k.deps.Raft, recordKey, k.record)
		k.deps.Changed() // the other members wait for this
		undecided = slices.DeleteFunc(undecided, func(node string) bool { return node == k.cfg.Node })
	}
	if len(undecided) > 0 {
		return notYet("%s is forming the new cluster %q and waits for %s to agree", k.cfg.Node, k.cfg.Cluster, strings.Join(undecided, ", "))
	}
	return k.bootstrap()
}

func sameList(theirs []*lockstepv1.DiskMember, mine []member) bool {
	return slices.EqualFunc(theirs, mine, func(a *lockstepv1.DiskMember, b member) bool {
		return a.GetNode() == b.Node && a.GetAddress() == b.Address
	})
}

// formatMembers formats a member list as in a configuration file.
func formatMembers(members []*lockstepv1.DiskMember) string {
	if len(members) == 0 {
		return "none"
	}
	var all []string
	for _, m := range members {
		all = append(all, m.GetNode()+"="+m.GetAddress())
	}
	return strings.Join(all, ",")
}
