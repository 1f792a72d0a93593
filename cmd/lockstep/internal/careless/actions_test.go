package careless

import (
	"fmt"
	"slices"
	"time"

	"lockstep/api/routes"
	"lockstep/nodes/nodestest"
)

type action struct {
	weight int
	do     func(*world)
}

// Actions are grouped by when they may run. Commands can run concurrently with other commands. Events
// change the machines, so they could invalidate a confirmation flag passed to a running command.
// Procedures never start while a command is running.
var commands, events, procedures []action

func init() { // actions call step, so plain initializers would form a cycle
	commands = []action{
		{16, (*world).move},
		{4, (*world).add},
		{5, (*world).revoke},
		{5, (*world).repeat},
		{3, (*world).attack},
		{5, (*world).startJobs},
		{4, (*world).activateWithoutAssertion},
		{4, func(w *world) { w.backUp(w.home()) }},
		{2, func(w *world) { w.try(newCommand(w.anySite(), "routes init %s", federationName)) }},
		{4, func(w *world) { w.try(newCommand(w.home(), "routes sync %s", pick(w, "", "--from "+w.anyName()))) }},
		{1, func(w *world) { w.try(newCommand(w.home(), "routes spread /orders --yes")) }},
		{2, func(w *world) { w.try(newCommand(w.home(), "routes balance %s", w.moveFlags())) }},
		{3, func(w *world) { w.try(newCommand(w.home(), "routes remove %s %s", w.anyName(), w.moveFlags())) }},
		{2, func(w *world) { w.try(w.loadACL(w.home())) }},
		{2, func(w *world) { w.try(w.issuePassword(w.home(), pick(w, passwords...))) }},
	}
	events = []action{
		{3, (*world).wipe},
		{4, (*world).restore},
		{2, (*world).recoverNode},
		{7, (*world).activate},
		{4, (*world).changeMembers},
		{1, func(w *world) { w.togglePower(w.anySite()) }},
		{1, func(w *world) { w.togglePartition(w.anySite()) }},
		{4, func(w *world) { w.heal(w.sites...) }},
	}
	procedures = []action{{3, (*world).repair}, {3, (*world).reviveOldCluster}, {3, (*world).reuseName}}
}

// step performs a random action from the given groups, then probes all clusters.
func (w *world) step(groups ...[]action) {
	var weighted []action
	for _, a := range slices.Concat(groups...) {
		weighted = append(weighted, slices.Repeat([]action{a}, a.weight)...)
	}
	if len(weighted) > 0 && !w.failed() {
		pick(w, weighted...).do(w)
		w.probe()
	}
}

func (w *world) moveFlags() string {
	return pick(w, "--pause 2s", "--pause 2s", "--pause 100ms", "--revoke")
}

func (w *world) move() {
	if w.oneIn(3) {
		w.startJobs()
	}
	slot := fmt.Sprint("/orders --slots ", routes.SlotForPath(paths[0]))
	moved := pick(w, "/", "/", "/jobs", "/jobs", "/orders", slot)
	w.try(newCommand(w.home(), "routes move %s --to %s %s", moved, w.anyName(), w.moveFlags()))
}

func (w *world) add() {
	w.try(newCommand(w.home(), "routes add %s", pick(w, w.current[w.anyName()], w.anySite()).address()))
}

// repeat reruns an earlier command, possibly against a different cluster.
func (w *world) repeat() {
	c := pick(w, w.history[len(w.history)-1], pick(w, w.history...))
	if c.at.retired || w.oneIn(2) {
		c.at = w.anySite()
	}
	if c.args[0] == "members" {
		w.outages.Add(1)
	}
	w.try(c)
}

func (w *world) activateWithoutAssertion() {
	name := w.anyName()
	w.try(newCommand(w.home(), "routes activate %s --address %s", name, w.current[name].address()))
}

// activate runs "routes activate". It passes confirmation flags only if their conditions hold, but may
// omit addresses or name the wrong cluster.
func (w *world) activate() {
	w.stopOldClusters()
	name := w.anyName()
	if inactive := filter(w.currentSites(), func(s *site) bool { return !s.isMember() }); len(inactive) > 0 {
		name = pick(w, inactive...).Name()
	}
	c := w.activation(w.home(), name, filter(w.currentSites(), func(*site) bool { return !w.oneIn(5) }))
	w.interrupt(c, commands)
}

// changeMembers runs a random membership command, which may name a node from another cluster or cause
// quorum loss.
func (w *world) changeMembers() {
	s := w.home()
	if s.off {
		return
	}
	w.outages.Add(1)
	node, address := pick(w, s.nodes...), w.anySite().address()
	lines := []string{
		"remove " + node, "demote " + node, "transfer", "promote --no-wait " + node, "replace --no-wait " + node,
		"set-address " + node + " " + address, "add --no-wait " + pick(w, w.anySite().nodes...) + " " + address,
	}
	if w.oneIn(len(s.nodes) + 1) {
		added := fmt.Sprint(s.prefix, len(s.nodes)+1)
		s.nodes = append(s.nodes, added)
		s.PrepareNode(nodestest.NodeSpec{Host: added})
		s.StartNode(added)
		lines = []string{
			fmt.Sprintf("add --no-wait %s %s", added, s.Address(added)),
			fmt.Sprintf("add --no-wait --replica %s %s", added, s.Address(added)),
			fmt.Sprintf("replace --no-wait %s %s %s", node, added, s.Address(added)),
			fmt.Sprintf("apply --no-wait --yes %s=%s %s=%s", node, s.Address(node), added, s.Address(added)),
		}
	}
	w.try(newCommand(s, "members %s", pick(w, lines...)))
	time.Sleep(time.Second)
}
