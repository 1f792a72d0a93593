package careless

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// setUpFederation follows docs/operate/sharding.md. Failures may be injected while the clusters are being added.
func (w *testWorld) setUpFederation() {
	a := w.newSite("a")
	a.isStandalone = !w.oneChanceIn(4)
	w.appNetwork, _ = a.NewClientHost("app")
	w.startNewIncarnation(a, "new", nil)
	if !a.isStandalone {
		require.True(w.t, w.runUninterrupted(newCommand(a, "routes activate a --first")).succeeded())
	}
	require.True(w.t, w.loadACLAndPasswords(a))
	w.probeAllSites()
	w.saveBackup(a)
	require.True(w.t, w.runUninterrupted(newCommand(a, "routes init %s", federationName)).succeeded())
	a.setFederationOption()
	if w.oneChanceIn(3) {
		require.True(w.t, w.runUninterrupted(newCommand(a, "routes spread /orders --yes")).succeeded())
	}
	for _, name := range clusterNames[1:] {
		w.startNewCluster(name)
	}
	for _, s := range w.sites[1:] {
		add := newCommand(a, "routes add %s", s.preferredAddress())
		w.commandHistory = append(w.commandHistory, add)
		if !w.runInterruptible(add).succeeded() && !w.oneChanceIn(4) {
			w.runUninterrupted(add)
		}
		w.probeAllSites()
		w.saveBackup(s)
	}
}

// startNewCluster starts an empty cluster, which may first serve its own clients for a while.
func (w *testWorld) startNewCluster(name string) {
	s := w.newSite(name)
	if w.oneChanceIn(2) {
		w.startNewIncarnation(s, "new", nil)
		return
	}
	s.isStandalone = true
	w.startNewIncarnation(s, "used", nil)
	w.tryAllLocks(s, func(context.Context, *client.Grant) {})
	s.setFederationOption()
}

func (w *testWorld) reuseRemovedClusterName() {
	for _, name := range clusterNames {
		if !slices.Contains(w.memberClusterNames(), name) {
			w.startNewCluster(name)
			w.runAndRecord(newCommand(w.pickCommandSite(), "routes add %s", w.currentSiteByCluster[name].preferredAddress()))
			return
		}
	}
}

// memberClusterNames returns the clusters reachable through the active clusters' routing tables. If no
// cluster is active, it uses all tables.
func (w *testWorld) memberClusterNames() []string {
	sites := filter(w.currentSites(), (*clusterSite).isActiveMember)
	if len(sites) == 0 {
		sites = filter(w.currentSites(), func(s *clusterSite) bool { return !s.routingTable.Load().IsClusterRemoved() })
	}
	var known routes.Clusters
	for range clusterNames {
		for _, s := range sites {
			if table := s.routingTable.Load(); table != nil {
				known = known.Merge(table.Clusters...)
			}
		}
		sites = filter(w.currentSites(), func(s *clusterSite) bool { return slices.Contains(known.Names(), s.Name()) })
	}
	return known.Names()
}

// activateCommand builds a "routes activate" command that passes the addresses of the given sites. The old
// clusters must already be stopped.
func (w *testWorld) activateCommand(target *clusterSite, name string, addressed []*clusterSite) operatorCommand {
	c := newCommand(target, "routes activate %s --old-cluster-stopped", name)
	for _, s := range addressed {
		c.args = append(c.args, "--address", s.preferredAddress())
	}
	if !slices.ContainsFunc(w.sites, (*clusterSite).isActiveMember) {
		w.markReached("activation without an active cluster")
		c.args = append(c.args, "--clusters", strings.Join(w.memberClusterNames(), ","))
	}
	return c
}

// repairFederation follows "Restore a cluster" in docs/operate/sharding.md, after which everything must work.
func (w *testWorld) repairFederation() {
	w.logf("REPAIR")
	w.stopJobs(lockPaths...)
	w.bringOnline(w.currentSites()...)
	time.Sleep(5 * time.Second) // wait for drains and membership changes
	for _, s := range w.currentSites() {
		w.repairMembers(s)
	}
	w.stopOldClusters()
	members := filter(w.currentSites(), func(s *clusterSite) bool { return slices.Contains(w.memberClusterNames(), s.Name()) })
	if !w.activateAll(members) {
		w.copyRevocationsToMembers(members)
		// After a total loss, the operator has to reload the ACL and passwords.
		for _, s := range members {
			w.loadACLAndPasswords(s)
		}
		w.activateAll(members)
	}
	home := members[0]
	w.loadACLAndPasswords(home)
	if r := w.runUninterrupted(newCommand(home, "routes sync --from %s", home.Name())); !r.succeeded() {
		w.failf("repair", "the federation is still broken\n%s", r.stdout)
	}
	for deadline := time.Now().Add(time.Minute); !w.hasViolation(); time.Sleep(5 * time.Second) { // restored sessions must expire
		granted := w.probeAllSites()
		if len(granted) == len(lockPaths) {
			return
		}
		if time.Now().After(deadline) {
			w.failf("repair", "only %v can be acquired", granted)
		}
	}
}

// repairMembers corrects wrong member addresses, or wipes a cluster that has lost its quorum.
func (w *testWorld) repairMembers(s *clusterSite) {
	s.awaitLeader()
	if leader := s.CurrentLeader(); leader != "" {
		for _, m := range s.Node(leader).Members() {
			switch {
			case !slices.Contains(s.nodeNames, m.Node):
				w.runUninterrupted(newCommand(s, "members remove %s", m.Node))
			case m.Address != s.Address(m.Node):
				w.runUninterrupted(newCommand(s, "members set-address %s %s --force", m.Node, s.Address(m.Node)))
			}
		}
		s.awaitLeader()
	}
	if !s.hasLeader() {
		w.startNewIncarnation(s, "wiped", nil)
	}
}

func (w *testWorld) activateAll(members []*clusterSite) (ok bool) {
	ok = true
	for _, s := range members {
		ok = w.runUninterrupted(w.activateCommand(s, s.Name(), members)).succeeded() && ok
	}
	return ok
}

// loadACLAndPasswords loads the ACL and the passwords from their files, as a Helm upgrade does.
func (w *testWorld) loadACLAndPasswords(target *clusterSite) (ok bool) {
	ok = w.runUninterrupted(w.loadACLCommand(target)).succeeded()
	for _, c := range appPasswords {
		ok = w.runUninterrupted(w.issuePasswordCommand(target, c)).succeeded() && ok
	}
	return ok
}

// reviveOldCluster briefly restarts a cluster that was confirmed stopped with --old-cluster-stopped. This gives
// a range two owners, so the test only checks that the conflict is reported and that a sync resolves it.
func (w *testWorld) reviveOldCluster() {
	for _, old := range w.sites {
		successor := w.currentSiteByCluster[old.Name()]
		if !old.retired || !successor.isHealthy() || !slices.ContainsFunc(lockPaths, old.servesPath) {
			continue
		}
		// The address is unknown if it was never synced, or if all tables that had it were lost.
		if len(old.nodeNames) > 1 || !slices.Contains(successor.routingTable.Load().LocalCluster().AllAddresses(), old.preferredAddress()) {
			continue
		}
		w.stopJobs(lockPaths...)
		w.bringOnline(old)
		w.togglePower(old)
		if w.grantsAnyLock(old) {
			w.markReached("old cluster returned")
			if r := w.runUninterrupted(newCommand(successor, "%s", pickRandom(w, "routes", "status"))); r.exitCode != cli.ExitSplitBrain {
				w.failf("double-claim", "%v is granting locks, which was not reported\n%s", old, r.stdout)
			}
			if w.runUninterrupted(newCommand(successor, "routes sync")).succeeded() || w.grantsAnyLock(old) {
				w.failf("double-claim", "the sync did not report and deactivate %v", old)
			}
		}
		w.togglePower(old)
	}
}

func (w *testWorld) grantsAnyLock(s *clusterSite) (granted bool) {
	w.tryAllLocks(s, func(context.Context, *client.Grant) { granted = true })
	return granted
}
