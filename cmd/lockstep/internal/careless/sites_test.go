package careless

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/backup"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/recovery"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
)

// clusterSite is a group of machines that hosts a cluster. Wiping or restoring the machines starts
// a new incarnation.
type clusterSite struct {
	*nodestest.Cluster
	*clusterIncarnation
	checker *safetyChecker
	// nodeNamePrefix is, for example, "b2n" for b2n1.
	nodeNamePrefix string
	// nodeNames are the machines that the incarnation uses.
	nodeNames []string
	// soleVoter is the only voter at the last shutdown, if any. It must advertise its stored address.
	soleVoter raftwire.Server
	// isStandalone is set if the nodes run without the federation option.
	isStandalone bool
	// A isPartitioned site is unreachable for the operator, but not for applications.
	isPoweredOff, isPartitioned bool
}

func (s *clusterSite) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	s.checker.checkLogEntry(s.clusterIncarnation, e, a.Outcome.Events)
}

func (*clusterSite) OnRestore(*engine.Engine) {}

func (s *clusterSite) hasLeader() bool { return s.CurrentLeader() != "" }

func (s *clusterSite) isHealthy() bool {
	return s.hasLeader() && !s.isPartitioned && s.isActiveMember()
}

// preferredAddress returns the leader's address if there is one.
func (s *clusterSite) preferredAddress() string {
	if leader := s.CurrentLeader(); leader != "" {
		return s.Address(leader)
	}
	return s.Address(s.nodeNames[0])
}

func (s *clusterSite) awaitLeader() {
	for deadline := time.Now().Add(10 * time.Second); !s.hasLeader() && time.Now().Before(deadline); {
		time.Sleep(250 * time.Millisecond)
	}
}

func (s *clusterSite) findSoleVoter() raftwire.Server {
	for _, name := range s.nodeNames {
		voters := slices.DeleteFunc(s.Node(name).Members(), func(m raftwire.Server) bool { return !m.IsVoter })
		if len(voters) == 1 && voters[0].Node == name {
			return voters[0]
		}
	}
	return raftwire.Server{}
}

func (s *clusterSite) powerOff() {
	synctest.Wait()
	s.checker.outageCount.Add(1)
	if !s.isPoweredOff {
		s.soleVoter = s.findSoleVoter()
	}
	s.isPoweredOff = true
	for _, node := range s.Names() {
		s.Crash(node)
	}
}

func (s *clusterSite) powerOn() {
	s.startNodes()
	s.awaitLeader()
}

func (s *clusterSite) startNodes() {
	s.isPoweredOff = false
	for _, node := range s.nodeNames {
		s.StartNode(node)
	}
}

func (s *clusterSite) setFederationOption() {
	s.powerOff()
	s.isStandalone = false
	s.powerOn()
}

// newSite creates a site whose machines are initially powered off.
func (w *testWorld) newSite(name string) *clusterSite {
	s := &clusterSite{
		checker: w.safetyChecker, clusterIncarnation: new(clusterIncarnation), nodeNamePrefix: fmt.Sprintf("%s%dn", name, len(w.sites)+1),
	}
	cfg := nodestest.Config{
		Name: name, NodePrefix: s.nodeNamePrefix, NodeCount: 1, Seed: w.rand.Uint64(), Latency: time.Millisecond, ApplySink: s,
		ConfigureNode: func(node *nodes.Config) {
			node.FirstToken = 0              // derive it from the clock
			node.CommitTimeout = time.Second // reduce the cost of simulating an idle cluster
			if node.Node == s.soleVoter.Node {
				node.Address, node.InitialMembers = s.soleVoter.Address, nil
			}
			if !s.isStandalone {
				node.Federation = federationName
			}
		},
	}
	if len(w.sites) > 0 {
		cfg.ShareNetworkWith = w.sites[0].Cluster
	}
	s.Cluster = nodestest.Start(w.t, cfg)
	s.powerOff()
	w.sites = append(w.sites, s)
	return s
}

// startNewIncarnation replaces a site's disks, and starts a new incarnation. saved is nil for an empty cluster.
func (w *testWorld) startNewIncarnation(s *clusterSite, origin string, saved *recovery.SavedState) {
	s.powerOff()
	s.soleVoter = raftwire.Server{}
	s.clusterIncarnation = w.newIncarnation(s.Name(), origin)
	w.currentSiteByCluster[s.Name()] = s
	s.nodeNames = []string{s.nodeNamePrefix + "1"}
	if w.oneChanceIn(8) {
		s.nodeNames = append(s.nodeNames, s.nodeNamePrefix+"2", s.nodeNamePrefix+"3")
	}
	w.logf("start %v (%s) on %v", s, origin, s.nodeNames)
	members := map[string]string{}
	for _, node := range s.nodeNames {
		s.PrepareNode(nodestest.NodeSpec{Host: node, InitialMembers: s.nodeNames})
		members[node] = s.Address(node)
	}
	time.Sleep(time.Second) // like lockstepd, wait because epochs have one-second resolution
	if saved != nil {
		_, err := recovery.BeginEpoch(raftStoresForDisk(s.Store(s.nodeNames[0])), *saved, recovery.Config{
			Cluster: s.Name(), Node: s.nodeNames[0], Federation: federationName, Members: members, Now: time.Now(), Rand: w.rand,
		})
		require.NoError(w.t, err)
	}
	s.startNodes()
	if saved == nil {
		s.InitClusterAsync(s.nodeNames[0])
	}
	s.awaitLeader()
}

func raftStoresForDisk(disk *memstore.Store) raftwire.Stores {
	return raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk}
}

// pickReplacementSite returns a cluster's current site, a former one, or a new one.
func (w *testWorld) pickReplacementSite(name string) *clusterSite {
	old := w.currentSiteByCluster[name]
	switch w.rand.IntN(6) {
	case 0, 1:
		return old
	case 2:
		return pickRandom(w, filter(w.sites, func(s *clusterSite) bool { return s.Name() == name })...)
	case 3:
		w.togglePower(old)
	case 4:
		w.togglePartition(old)
	}
	return w.newSite(name)
}

func (w *testWorld) togglePower(s *clusterSite) {
	if s.isPoweredOff {
		w.logf("power on %v", s)
		s.powerOn()
	} else {
		w.logf("power off %v", s)
		s.powerOff()
	}
}

func (w *testWorld) togglePartition(s *clusterSite) {
	s.isPartitioned = !s.isPartitioned
	w.logf("%v is partitioned from the operator: %v", s, s.isPartitioned)
}

func (w *testWorld) bringOnline(sites ...*clusterSite) {
	for _, s := range sites {
		if s.isPartitioned {
			w.togglePartition(s)
		}
		if s.isPoweredOff && !s.retired {
			w.togglePower(s)
		}
	}
}

type savedBackup struct {
	data               string
	revokedCredentials map[credential]bool
}

func (w *testWorld) saveBackup(s *clusterSite) {
	revoked := w.expectedRevocations(s.clusterIncarnation)
	if r := w.runUninterrupted(newCommand(s, "backup save -")); r.succeeded() {
		w.backupsByCluster[s.Name()] = append(w.backupsByCluster[s.Name()], savedBackup{r.stdout, revoked})
	}
}

func (w *testWorld) wipeRandomCluster() {
	w.startNewIncarnation(w.pickReplacementSite(w.randomClusterName()), "wiped", nil)
}

func (w *testWorld) restoreRandomBackup() {
	name := w.randomClusterName()
	if len(w.backupsByCluster[name]) == 0 {
		return
	}
	saved, s := pickRandom(w, w.backupsByCluster[name]...), w.pickReplacementSite(name)
	header, state, err := backup.Read(strings.NewReader(saved.data))
	require.NoError(w.t, err)
	w.logf("restore the backup of %s from %s", name, header.SavedAt.Format("04:05.000"))
	w.startNewIncarnation(s, "restored", &recovery.SavedState{Engine: state, Index: header.Index, Term: header.Term, SavedAt: header.SavedAt})
	w.expectRevoked(s.clusterIncarnation, saved.revokedCredentials)
}

// recoverFromRandomDisk recovers a cluster from a random node's disk, which may be far behind.
func (w *testWorld) recoverFromRandomDisk() {
	old := w.currentSiteByCluster[w.randomClusterName()]
	node := pickRandom(w, old.nodeNames...)
	state, _, err := recovery.ReadSavedState(raftStoresForDisk(old.Store(node).Clone()), engine.DefaultLimits(), slog.New(slog.DiscardHandler))
	if err != nil {
		require.ErrorIs(w.t, err, recovery.ErrNoData)
		return
	}
	state.SavedAt = time.Now()
	w.logf("recover from the disk of %s", node)
	w.startNewIncarnation(w.pickReplacementSite(old.Name()), "recovered", &state)
}

// stopOldClusters satisfies the precondition for --old-cluster-stopped.
func (w *testWorld) stopOldClusters() {
	for _, old := range w.incarnations {
		if old.retired || w.currentSiteByCluster[old.clusterName].clusterIncarnation == old {
			continue
		}
		w.logf("stop %v and its lock holders for good", old)
		for _, s := range w.sites {
			if s.clusterIncarnation == old {
				s.powerOff()
			}
		}
		w.stopJobs(w.retireIncarnation(old)...)
	}
}
