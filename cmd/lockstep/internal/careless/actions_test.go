package careless

import (
	"fmt"
	"slices"
	"time"

	"lockstep/api/routes"
	"lockstep/nodes/nodestest"
)

type weightedAction struct {
	weight  int
	perform func(*testWorld)
}

// Actions are grouped by when they may run. Commands can run concurrently with other commands. Events
// change the machines, so they could invalidate a confirmation flag passed to a running command.
// Procedures never start while a command is running.
var commandActions, machineActions, procedureActions []weightedAction

func init() { // actions call runRandomAction, so plain initializers would form a cycle
	commandActions = []weightedAction{
		{16, (*testWorld).moveRandomRange},
		{4, (*testWorld).addRandomCluster},
		{5, (*testWorld).revokeRandomCredential},
		{5, (*testWorld).rerunEarlierCommand},
		{3, (*testWorld).attackWithRevokedCert},
		{5, (*testWorld).startJobs},
		{4, (*testWorld).activateWithoutConfirmation},
		{4, func(w *testWorld) { w.saveBackup(w.pickCommandSite()) }},
		{2, func(w *testWorld) { w.runAndRecord(newCommand(w.randomSite(), "routes init %s", federationName)) }},
		{4, func(w *testWorld) {
			w.runAndRecord(newCommand(w.pickCommandSite(), "routes sync %s", pickRandom(w, "", "--from "+w.randomClusterName())))
		}},
		{1, func(w *testWorld) { w.runAndRecord(newCommand(w.pickCommandSite(), "routes spread /orders --yes")) }},
		{2, func(w *testWorld) {
			w.runAndRecord(newCommand(w.pickCommandSite(), "routes balance %s", w.randomMoveFlags()))
		}},
		{3, func(w *testWorld) {
			w.runAndRecord(newCommand(w.pickCommandSite(), "routes remove %s %s", w.randomClusterName(), w.randomMoveFlags()))
		}},
		{2, func(w *testWorld) { w.runAndRecord(w.loadACLCommand(w.pickCommandSite())) }},
		{2, func(w *testWorld) {
			w.runAndRecord(w.issuePasswordCommand(w.pickCommandSite(), pickRandom(w, appPasswords...)))
		}},
	}
	machineActions = []weightedAction{
		{3, (*testWorld).wipeRandomCluster},
		{4, (*testWorld).restoreRandomBackup},
		{2, (*testWorld).recoverFromRandomDisk},
		{7, (*testWorld).activateRandomCluster},
		{4, (*testWorld).runRandomMemberChange},
		{1, func(w *testWorld) { w.togglePower(w.randomSite()) }},
		{1, func(w *testWorld) { w.togglePartition(w.randomSite()) }},
		{4, func(w *testWorld) { w.bringOnline(w.sites...) }},
	}
	procedureActions = []weightedAction{
		{3, (*testWorld).repairFederation}, {3, (*testWorld).reviveOldCluster}, {3, (*testWorld).reuseRemovedClusterName},
	}
}

// runRandomAction performs a random action from the given groups, then probes all clusters.
func (w *testWorld) runRandomAction(groups ...[]weightedAction) {
	var weighted []weightedAction
	for _, a := range slices.Concat(groups...) {
		weighted = append(weighted, slices.Repeat([]weightedAction{a}, a.weight)...)
	}
	if len(weighted) > 0 && !w.hasViolation() {
		pickRandom(w, weighted...).perform(w)
		w.probeAllSites()
	}
}

func (w *testWorld) randomMoveFlags() string {
	return pickRandom(w, "--pause 2s", "--pause 2s", "--pause 100ms", "--revoke")
}

func (w *testWorld) moveRandomRange() {
	if w.oneChanceIn(3) {
		w.startJobs()
	}
	slot := fmt.Sprint("/orders --slots ", routes.SlotForPath(lockPaths[0]))
	moved := pickRandom(w, "/", "/", "/jobs", "/jobs", "/orders", slot)
	w.runAndRecord(newCommand(w.pickCommandSite(), "routes move %s --to %s %s", moved, w.randomClusterName(), w.randomMoveFlags()))
}

func (w *testWorld) addRandomCluster() {
	w.runAndRecord(newCommand(w.pickCommandSite(), "routes add %s",
		pickRandom(w, w.currentSiteByCluster[w.randomClusterName()], w.randomSite()).preferredAddress()))
}

func (w *testWorld) rerunEarlierCommand() {
	c := pickRandom(w, w.commandHistory[len(w.commandHistory)-1], pickRandom(w, w.commandHistory...))
	if c.targetSite.retired || w.oneChanceIn(2) {
		c.targetSite = w.randomSite()
	}
	if c.args[0] == "members" {
		w.outageCount.Add(1)
	}
	w.runAndRecord(c)
}

func (w *testWorld) activateWithoutConfirmation() {
	name := w.randomClusterName()
	w.runAndRecord(newCommand(w.pickCommandSite(), "routes activate %s --address %s", name, w.currentSiteByCluster[name].preferredAddress()))
}

// activateRandomCluster runs "routes activate". It passes confirmation flags only if their
// conditions hold, but may omit addresses or name the wrong cluster.
func (w *testWorld) activateRandomCluster() {
	w.stopOldClusters()
	name := w.randomClusterName()
	if inactive := filter(w.currentSites(), func(s *clusterSite) bool { return !s.isActiveMember() }); len(inactive) > 0 {
		name = pickRandom(w, inactive...).Name()
	}
	c := w.activateCommand(w.pickCommandSite(), name, filter(w.currentSites(), func(*clusterSite) bool { return !w.oneChanceIn(5) }))
	w.runInterruptible(c, commandActions)
}

// runRandomMemberChange runs a random membership command, which may name a node from another cluster or cause
// quorum loss.
func (w *testWorld) runRandomMemberChange() {
	s := w.pickCommandSite()
	if s.isPoweredOff {
		return
	}
	w.outageCount.Add(1)
	node, address := pickRandom(w, s.nodeNames...), w.randomSite().preferredAddress()
	lines := []string{
		"remove " + node, "demote " + node, "transfer", "promote --no-wait " + node, "replace --no-wait " + node,
		"set-address " + node + " " + address, "add --no-wait " + pickRandom(w, w.randomSite().nodeNames...) + " " + address,
	}
	if w.oneChanceIn(len(s.nodeNames) + 1) {
		added := fmt.Sprint(s.nodeNamePrefix, len(s.nodeNames)+1)
		s.nodeNames = append(s.nodeNames, added)
		s.PrepareNode(nodestest.NodeSpec{Host: added})
		s.StartNode(added)
		lines = []string{
			fmt.Sprintf("add --no-wait %s %s", added, s.Address(added)),
			fmt.Sprintf("add --no-wait --replica %s %s", added, s.Address(added)),
			fmt.Sprintf("replace --no-wait %s %s %s", node, added, s.Address(added)),
			fmt.Sprintf("apply --no-wait --yes %s=%s %s=%s", node, s.Address(node), added, s.Address(added)),
		}
	}
	w.runAndRecord(newCommand(s, "members %s", pickRandom(w, lines...)))
	time.Sleep(time.Second)
}
