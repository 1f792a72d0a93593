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

// site is a group of machines that hosts a cluster. Wiping or restoring the machines starts a new incarnation.
type site struct {
	*nodestest.Cluster
	*incarnation
	checker *checker
	// prefix is the node name prefix, such as "b2n" for b2n1.
	prefix string
	// nodes are the machines that the incarnation uses.
	nodes []string
	// soleVoter is the only voter at the last shutdown, if any. It must advertise its stored address.
	soleVoter raftwire.Server
	// standalone is set if the nodes run without the federation option.
	standalone bool
	// A partitioned site is unreachable for the operator, but not for applications.
	off, partitioned bool
}

func (s *site) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	s.checker.checkEntry(s.incarnation, e, a.Outcome.Events)
}

func (*site) OnRestore(*engine.Engine) {}

func (s *site) hasLeader() bool { return s.CurrentLeader() != "" }

func (s *site) healthy() bool { return s.hasLeader() && !s.partitioned && s.isMember() }

// address returns the leader's address if there is one.
func (s *site) address() string {
	if leader := s.CurrentLeader(); leader != "" {
		return s.Address(leader)
	}
	return s.Address(s.nodes[0])
}

func (s *site) awaitLeader() {
	for deadline := time.Now().Add(10 * time.Second); !s.hasLeader() && time.Now().Before(deadline); {
		time.Sleep(250 * time.Millisecond)
	}
}

func (s *site) findSoleVoter() raftwire.Server {
	for _, name := range s.nodes {
		voters := slices.DeleteFunc(s.Node(name).Members(), func(m raftwire.Server) bool { return !m.Voter })
		if len(voters) == 1 && voters[0].Node == name {
			return voters[0]
		}
	}
	return raftwire.Server{}
}

func (s *site) powerOff() {
	synctest.Wait()
	s.checker.outages.Add(1)
	if !s.off {
		s.soleVoter = s.findSoleVoter()
	}
	s.off = true
	for _, node := range s.Names() {
		s.Crash(node)
	}
}

func (s *site) powerOn() {
	s.startNodes()
	s.awaitLeader()
}

func (s *site) startNodes() {
	s.off = false
	for _, node := range s.nodes {
		s.StartNode(node)
	}
}

func (s *site) setFederationOption() {
	s.powerOff()
	s.standalone = false
	s.powerOn()
}

// newSite creates a site whose machines are initially powered off.
func (w *world) newSite(name string) *site {
	s := &site{checker: w.checker, incarnation: new(incarnation), prefix: fmt.Sprintf("%s%dn", name, len(w.sites)+1)}
	cfg := nodestest.Config{
		Name: name, NodePrefix: s.prefix, Nodes: 1, Seed: w.rand.Uint64(), Latency: time.Millisecond, ApplySink: s,
		Configure: func(node *nodes.Config) {
			node.FirstToken = 0              // derive it from the clock
			node.CommitTimeout = time.Second // reduce the cost of simulating an idle cluster
			if node.Node == s.soleVoter.Node {
				node.Address, node.InitialMembers = s.soleVoter.Address, nil
			}
			if !s.standalone {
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

// install replaces a site's disks, and starts a new incarnation. saved is nil for an empty cluster.
func (w *world) install(s *site, origin string, saved *recovery.SavedState) {
	s.powerOff()
	s.soleVoter = raftwire.Server{}
	s.incarnation = w.newIncarnation(s.Name(), origin)
	w.current[s.Name()] = s
	s.nodes = []string{s.prefix + "1"}
	if w.oneIn(8) {
		s.nodes = append(s.nodes, s.prefix+"2", s.prefix+"3")
	}
	w.logf("start %v (%s) on %v", s, origin, s.nodes)
	members := map[string]string{}
	for _, node := range s.nodes {
		s.PrepareNode(nodestest.NodeSpec{Host: node, InitialMembers: s.nodes})
		members[node] = s.Address(node)
	}
	time.Sleep(time.Second) // like lockstepd, wait because epochs have one-second resolution
	if saved != nil {
		_, err := recovery.BeginEpoch(storesOf(s.Store(s.nodes[0])), *saved, recovery.Config{
			Cluster: s.Name(), Node: s.nodes[0], Federation: federationName, Members: members, Now: time.Now(), Rand: w.rand,
		})
		require.NoError(w.t, err)
	}
	s.startNodes()
	if saved == nil {
		s.StartInit(s.nodes[0])
	}
	s.awaitLeader()
}

func storesOf(disk *memstore.Store) raftwire.Stores {
	return raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk}
}

// replacementSite returns a cluster's current site, a former one, or a new one.
func (w *world) replacementSite(name string) *site {
	old := w.current[name]
	switch w.rand.IntN(6) {
	case 0, 1:
		return old
	case 2:
		return pick(w, filter(w.sites, func(s *site) bool { return s.Name() == name })...)
	case 3:
		w.togglePower(old)
	case 4:
		w.togglePartition(old)
	}
	return w.newSite(name)
}

func (w *world) togglePower(s *site) {
	if s.off {
		w.logf("power on %v", s)
		s.powerOn()
	} else {
		w.logf("power off %v", s)
		s.powerOff()
	}
}

func (w *world) togglePartition(s *site) {
	s.partitioned = !s.partitioned
	w.logf("%v is partitioned from the operator: %v", s, s.partitioned)
}

// heal brings the given sites back online.
func (w *world) heal(sites ...*site) {
	for _, s := range sites {
		if s.partitioned {
			w.togglePartition(s)
		}
		if s.off && !s.retired {
			w.togglePower(s)
		}
	}
}

type savedBackup struct {
	data    string
	revoked map[credential]bool
}

func (w *world) backUp(s *site) {
	revoked := w.revokedAt(s.incarnation)
	if r := w.execute(newCommand(s, "backup save -")); r.ok() {
		w.backups[s.Name()] = append(w.backups[s.Name()], savedBackup{r.stdout, revoked})
	}
}

func (w *world) wipe() { w.install(w.replacementSite(w.anyName()), "wiped", nil) }

func (w *world) restore() {
	name := w.anyName()
	if len(w.backups[name]) == 0 {
		return
	}
	saved, s := pick(w, w.backups[name]...), w.replacementSite(name)
	header, state, err := backup.Read(strings.NewReader(saved.data))
	require.NoError(w.t, err)
	w.logf("restore the backup of %s from %s", name, header.SavedAt.Format("04:05.000"))
	w.install(s, "restored", &recovery.SavedState{Engine: state, Index: header.Index, Term: header.Term, SavedAt: header.SavedAt})
	w.expectRevoked(s.incarnation, saved.revoked)
}

// recoverNode recovers a cluster from a random node's disk, which may be far behind.
func (w *world) recoverNode() {
	old := w.current[w.anyName()]
	node := pick(w, old.nodes...)
	state, _, err := recovery.ReadSavedState(storesOf(old.Store(node).Clone()), engine.DefaultLimits(), slog.New(slog.DiscardHandler))
	if err != nil {
		require.ErrorIs(w.t, err, recovery.ErrNoData)
		return
	}
	state.SavedAt = time.Now()
	w.logf("recover from the disk of %s", node)
	w.install(w.replacementSite(old.Name()), "recovered", &state)
}

// stopOldClusters satisfies the precondition for --old-cluster-stopped.
func (w *world) stopOldClusters() {
	for _, old := range w.incarnations {
		if old.retired || w.current[old.cluster].incarnation == old {
			continue
		}
		w.logf("stop %v and its lock holders for good", old)
		for _, s := range w.sites {
			if s.incarnation == old {
				s.powerOff()
			}
		}
		w.stopJobs(w.retire(old)...)
	}
}
