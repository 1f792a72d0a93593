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

// setUp follows docs/operate/sharding.md. Failures may be injected while the clusters are being added.
func (w *world) setUp() {
	a := w.newSite("a")
	a.standalone = !w.oneIn(4)
	w.applications, _ = a.NewClientHost("app")
	w.install(a, "new", nil)
	if !a.standalone {
		require.True(w.t, w.execute(newCommand(a, "routes activate a --first")).ok())
	}
	require.True(w.t, w.deploySettings(a))
	w.probe()
	w.backUp(a)
	require.True(w.t, w.execute(newCommand(a, "routes init %s", federationName)).ok())
	a.setFederationOption()
	if w.oneIn(3) {
		require.True(w.t, w.execute(newCommand(a, "routes spread /orders --yes")).ok())
	}
	for _, name := range clusterNames[1:] {
		w.startNewCluster(name)
	}
	for _, s := range w.sites[1:] {
		add := newCommand(a, "routes add %s", s.address())
		w.history = append(w.history, add)
		if !w.interrupt(add).ok() && !w.oneIn(4) {
			w.execute(add)
		}
		w.probe()
		w.backUp(s)
	}
}

// startNewCluster starts an empty cluster, which may first serve its own clients for a while.
func (w *world) startNewCluster(name string) {
	s := w.newSite(name)
	if w.oneIn(2) {
		w.install(s, "new", nil)
		return
	}
	s.standalone = true
	w.install(s, "used", nil)
	w.tryLocks(s, func(context.Context, *client.Grant) {})
	s.setFederationOption()
}

// reuseName adds a new cluster under the name of a removed one.
func (w *world) reuseName() {
	for _, name := range clusterNames {
		if !slices.Contains(w.memberNames(), name) {
			w.startNewCluster(name)
			w.try(newCommand(w.home(), "routes add %s", w.current[name].address()))
			return
		}
	}
}

// memberNames returns the clusters reachable through the active clusters' routing tables. If no
// cluster is active, it uses all tables.
func (w *world) memberNames() []string {
	sites := filter(w.currentSites(), (*site).isMember)
	if len(sites) == 0 {
		sites = filter(w.currentSites(), func(s *site) bool { return !s.table.Load().IsClusterRemoved() })
	}
	var known routes.Clusters
	for range clusterNames {
		for _, s := range sites {
			if table := s.table.Load(); table != nil {
				known = known.Merge(table.Clusters...)
			}
		}
		sites = filter(w.currentSites(), func(s *site) bool { return slices.Contains(known.Names(), s.Name()) })
	}
	return known.Names()
}

// activation builds a "routes activate" command that passes the addresses of the given sites. The old
// clusters must already be stopped.
func (w *world) activation(at *site, name string, addressed []*site) command {
	c := newCommand(at, "routes activate %s --old-cluster-stopped", name)
	for _, s := range addressed {
		c.args = append(c.args, "--address", s.address())
	}
	if !slices.ContainsFunc(w.sites, (*site).isMember) {
		w.reach("activation without an active cluster")
		c.args = append(c.args, "--clusters", strings.Join(w.memberNames(), ","))
	}
	return c
}

// repair follows "Restore a cluster" in docs/operate/sharding.md, after which everything must work.
func (w *world) repair() {
	w.logf("REPAIR")
	w.stopJobs(paths...)
	w.heal(w.currentSites()...)
	time.Sleep(5 * time.Second) // wait for drains and membership changes
	for _, s := range w.currentSites() {
		w.repairMembers(s)
	}
	w.stopOldClusters()
	members := filter(w.currentSites(), func(s *site) bool { return slices.Contains(w.memberNames(), s.Name()) })
	if !w.activateAll(members) {
		w.repeatRevocations(members)
		// After a total loss, the operator has to reload the ACL and passwords.
		for _, s := range members {
			w.deploySettings(s)
		}
		w.activateAll(members)
	}
	home := members[0]
	w.deploySettings(home)
	if r := w.execute(newCommand(home, "routes sync --from %s", home.Name())); !r.ok() {
		w.failf("repair", "the federation is still broken\n%s", r.stdout)
	}
	for deadline := time.Now().Add(time.Minute); !w.failed(); time.Sleep(5 * time.Second) { // restored sessions must expire
		granted := w.probe()
		if len(granted) == len(paths) {
			return
		}
		if time.Now().After(deadline) {
			w.failf("repair", "only %v can be acquired", granted)
		}
	}
}

// repairMembers corrects wrong member addresses, or wipes a cluster that has lost its quorum.
func (w *world) repairMembers(s *site) {
	s.awaitLeader()
	if leader := s.CurrentLeader(); leader != "" {
		for _, m := range s.Node(leader).Members() {
			switch {
			case !slices.Contains(s.nodes, m.Node):
				w.execute(newCommand(s, "members remove %s", m.Node))
			case m.Address != s.Address(m.Node):
				w.execute(newCommand(s, "members set-address %s %s --force", m.Node, s.Address(m.Node)))
			}
		}
		s.awaitLeader()
	}
	if !s.hasLeader() {
		w.install(s, "wiped", nil)
	}
}

func (w *world) activateAll(members []*site) (ok bool) {
	ok = true
	for _, s := range members {
		ok = w.execute(w.activation(s, s.Name(), members)).ok() && ok
	}
	return ok
}

// deploySettings loads the ACL and the passwords from their files, as a Helm upgrade does.
func (w *world) deploySettings(at *site) (ok bool) {
	ok = w.execute(w.loadACL(at)).ok()
	for _, c := range passwords {
		ok = w.execute(w.issuePassword(at, c)).ok() && ok
	}
	return ok
}

// reviveOldCluster briefly restarts a cluster that was confirmed stopped with --old-cluster-stopped. This gives
// a range two owners, so the test only checks that the conflict is reported and that a sync resolves it.
func (w *world) reviveOldCluster() {
	for _, old := range w.sites {
		successor := w.current[old.Name()]
		if !old.retired || !successor.healthy() || !slices.ContainsFunc(paths, old.serves) {
			continue
		}
		// The address is unknown if it was never synced, or if all tables that had it were lost.
		if len(old.nodes) > 1 || !slices.Contains(successor.table.Load().OwnCluster().AllAddresses(), old.address()) {
			continue
		}
		w.stopJobs(paths...)
		w.heal(old)
		w.togglePower(old)
		if w.grants(old) {
			w.reach("old cluster returned")
			if r := w.execute(newCommand(successor, "%s", pick(w, "routes", "status"))); r.code != cli.ExitSplitBrain {
				w.failf("double-claim", "%v is granting locks, which was not reported\n%s", old, r.stdout)
			}
			if w.execute(newCommand(successor, "routes sync")).ok() || w.grants(old) {
				w.failf("double-claim", "the sync did not report and deactivate %v", old)
			}
		}
		w.togglePower(old)
	}
}

func (w *world) grants(s *site) (granted bool) {
	w.tryLocks(s, func(context.Context, *client.Grant) { granted = true })
	return granted
}
