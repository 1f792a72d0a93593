package identity

import (
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/splitbrain"
)

// fakeDisk is a fake disk whose Raft state is set directly by the tests.
type fakeDisk struct {
	raftwire.Status
	lastTerm, lastIndex      uint64
	configUncommitted        bool
	leaderless               bool
	abstainedHistory         raftwire.VoteRestrictions
	members, previousMembers []raftwire.Server
	stableStore              map[string][]byte
}

var _ Raft = (*fakeDisk)(nil)

func (*fakeDisk) AllowElections()               {}
func (d *fakeDisk) Term() uint64                { return d.Status.Term }
func (d *fakeDisk) LastIndex() uint64           { return d.lastIndex }
func (d *fakeDisk) LastTerm() uint64            { return d.lastTerm }
func (d *fakeDisk) IsMembershipCommitted() bool { return !d.configUncommitted }
func (d *fakeDisk) Members() []raftwire.Server  { return d.members }
func (d *fakeDisk) CommittedMembers() []raftwire.Server {
	if d.configUncommitted {
		return d.previousMembers
	}
	return d.members
}

func (d *fakeDisk) Leader() (node, address string) {
	if d.leaderless {
		return "", ""
	}
	return "n1", "n1:1"
}
func (d *fakeDisk) LoadLocalValue(key string) ([]byte, error) { return d.stableStore[key], nil }
func (d *fakeDisk) SaveLocalValue(key string, data []byte)    { d.stableStore[key] = data }
func (d *fakeDisk) AbstainFromVoting(past raftwire.VoteRestrictions, _ time.Duration) {
	d.abstainedHistory = past
}

func (d *fakeDisk) Bootstrap(servers []raftwire.Server) error {
	d.appendConfig(1, servers...)
	return nil
}

func (d *fakeDisk) appendConfig(term uint64, members ...raftwire.Server) {
	d.Status.Term, d.lastTerm, d.previousMembers, d.members = max(d.Status.Term, term), term, d.members, members
	d.lastIndex++
}

func (d *fakeDisk) clone() *fakeDisk {
	other := *d
	other.members, other.stableStore = slices.Clone(d.members), maps.Clone(d.stableStore)
	return &other
}

type testNode struct {
	*Manager
	nodeID     string
	disk       *fakeDisk
	clock      *clockwork.FakeClock
	haltReason string
}

var testRand = rand.New(rand.NewPCG(1, 2))

// mustStartNode starts a node of the cluster n1, n2, n3. If d is nil, the node gets an empty disk.
func mustStartNode(t *testing.T, node string, d *fakeDisk) *testNode {
	t.Helper()
	if d == nil {
		d = &fakeDisk{stableStore: make(map[string][]byte)}
	}
	p, err := startNode(node, d)
	require.NoError(t, err)
	return p
}

func startNode(node string, d *fakeDisk) (*testNode, error) {
	p := &testNode{nodeID: node, disk: d, clock: clockwork.NewFakeClock()}
	keeper, err := Open(Config{
		Node: node, Address: node + ":1", Cluster: "orders", Epoch: 1, Members: map[string]string{"n1": "n1:1", "n2": "n2:1", "n3": "n3:1"},
	}, Deps{
		Raft: d, Epoch: func() uint64 { return 1 }, Rand: testRand, Clock: p.clock, Logger: slog.New(slog.DiscardHandler),
		OnIdentityChange: func() {}, OnCreateCluster: func() {}, Halt: func(reason error) { p.haltReason = reason.Error() },
		SplitBrainMonitor: splitbrain.New("", slog.New(slog.DiscardHandler)),
	})
	p.Manager = keeper
	return p, err
}

// exchangeHandshakes returns any rejections. The remaining nodes are available to confirm member lists.
func exchangeHandshakes(a, b *testNode, others ...*testNode) (rejectedB, rejectedA *lockstepv1.Problem) {
	fromA, fromB := a.NewHandshake(b.nodeID), b.NewHandshake(a.nodeID)
	return a.receiveHandshake(b.nodeID, fromB, others...), b.receiveHandshake(a.nodeID, fromA, others...)
}

// receiveHandshake delivers a handshake and returns any rejection. The other nodes are available to
// confirm the sender's member list.
func (n *testNode) receiveHandshake(from string, hs *lockstepv1.PeerHandshake, others ...*testNode) *lockstepv1.Problem {
	if addresses := n.MembershipWitnesses(from, hs); addresses != nil {
		responses := make(map[string]*lockstepv1.PeerHandshake)
		for _, other := range others {
			if addresses[other.nodeID] != "" {
				responses[other.nodeID] = other.NewHandshake(n.nodeID)
			}
		}
		n.ConfirmMembership(from, hs, responses)
	}
	return n.AdmitPeer(from, hs)
}

func startCluster(t *testing.T) (n1, n2, n3 *testNode) {
	t.Helper()
	n1, n2, n3 = mustStartNode(t, "n1", nil), mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)
	require.Nil(t, n1.initClusterWith(n2, n3))
	for range 3 {
		exchangeHandshakes(n1, n2)
		exchangeHandshakes(n1, n3)
		exchangeHandshakes(n2, n3)
	}
	for _, n := range []*testNode{n1, n2, n3} {
		require.NoError(t, n.NotReadyReason(), n.nodeID)
		require.Equal(t, n1.ClusterID(), n.ClusterID(), n.nodeID)
	}
	return n1, n2, n3
}

// withMemberDiskID returns the configuration with one member's disk ID replaced. An empty ID means that the
// disk is not registered yet.
func withMemberDiskID(members []raftwire.Server, node, disk string) []raftwire.Server {
	members = slices.Clone(members)
	for i := range members {
		if members[i].Node == node {
			members[i].DiskID = disk
		}
	}
	return members
}

// A replaced disk is missing everything that the node has acknowledged since the replacement.
func TestReplacedDiskIsRejected(t *testing.T) {
	n1, n2, n3 := startCluster(t)
	replaced := withMemberDiskID(n1.disk.members, "n3", "another disk")
	n1.disk.appendConfig(2, replaced...)
	n2.disk.appendConfig(2, replaced...)
	old := mustStartNode(t, "n3", n3.disk)
	for _, other := range []*testNode{n1, n2} {
		require.Nil(t, other.receiveHandshake("n3", &lockstepv1.PeerHandshake{DiskId: "another disk", StartCount: 1}))
		theirs, own := exchangeHandshakes(other, old)
		assert.Contains(t, theirs.GetDetail(), "members replace n3")
		assert.Contains(t, own.GetDetail(), "members replace n3")
		assert.Equal(t, "another disk", other.DiskID("n3"), "%s takes the old disk for the one of n3", other.nodeID)
	}
	assert.ErrorContains(t, old.NotReadyReason(), "disk that has been replaced")
	assert.ErrorIs(t, old.NotReadyReason(), ErrDiskRejected)
}

// A node that has just started must not be told to delete its data because another node's disk is
// wrong.
func TestStalePeerDiskDoesNotChangeLocalStatus(t *testing.T) {
	n1, n2, n3 := startCluster(t)
	n2.disk.appendConfig(2, withMemberDiskID(n1.disk.members, "n3", "another disk")...)
	old, returned := mustStartNode(t, "n3", n3.disk), mustStartNode(t, "n2", n2.disk)
	before := returned.NotReadyReason()
	rejected, _ := exchangeHandshakes(returned, old)
	assert.Contains(t, rejected.GetDetail(), "members replace n3")
	assert.Equal(t, before, returned.NotReadyReason())
}

// A lagging node may only know a peer's previous disk ID, which must not affect the peer.
func TestLaggingNodeAcceptsNewerDisk(t *testing.T) {
	n1, n2, n3 := startCluster(t)
	fresh := mustStartNode(t, "n3", n3.disk.clone())
	exchangeHandshakes(n2, fresh)
	fresh.disk.appendConfig(2, n1.disk.members...)
	n1.disk.members = withMemberDiskID(n1.disk.members, "n3", "the former disk")
	theirs, own := exchangeHandshakes(n1, fresh)
	assert.Nil(t, theirs)
	assert.Nil(t, own)
}

func TestLogWithoutIdentityIsRejected(t *testing.T) {
	n1, _, _ := startCluster(t)
	delete(n1.disk.stableStore, diskIdentityKey)
	_, err := startNode("n1", n1.disk)
	require.ErrorIs(t, err, errNoIdentity)
}

// A voter whose disk is unknown may have voted with another disk.
func TestEmptyDiskCannotReplaceUnknownVoter(t *testing.T) {
	n1, _, n3 := startCluster(t)
	n1.disk.appendConfig(4, withMemberDiskID(n1.disk.members, "n3", "")...)
	wiped := mustStartNode(t, "n3", nil)
	theirs, own := exchangeHandshakes(n1, wiped)
	assert.Contains(t, theirs.GetDetail(), "members replace n3")
	assert.Contains(t, own.GetDetail(), "members replace n3")
	assert.Equal(t, n3.DiskID("n3"), n1.DiskID("n3"), "the leader would record the empty disk as a voter's")
	assert.NotEmpty(t, n1.DiskID("n2"))
}

// Two wiped nodes may connect to each other first. Both must still report how to rejoin the existing cluster.
func TestWipedNodesKeepRejoinAdviceAfterHandshake(t *testing.T) {
	n1, _, _ := startCluster(t)
	n2, n3 := mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)
	exchangeHandshakes(n1, n2)
	exchangeHandshakes(n1, n3)
	exchangeHandshakes(n2, n3)
	assert.ErrorContains(t, n2.NotReadyReason(), "members replace n2")
	assert.ErrorContains(t, n3.NotReadyReason(), "members replace n3")
	assert.ErrorIs(t, n3.NotReadyReason(), ErrDiskRejected)

	n1.disk.appendConfig(1, raftwire.Server{Node: "n1", Address: "n1:1", IsVoter: true},
		raftwire.Server{Node: "n2", Address: "n2:1", IsJoining: true})
	hs := n1.NewHandshake("n2")
	n2.lastHandshakes["n1"] = hs
	exchangeHandshakes(n2, n3)
	assert.ErrorContains(t, n2.NotReadyReason(), "once it reconnects to n1")
	require.Nil(t, n2.receiveHandshake("n1", hs))
	assert.NoError(t, n2.NotReadyReason())
}

// Restarting a disk that was restored from an old copy must not make it look current.
func TestStaleCopyDetectedAcrossRestarts(t *testing.T) {
	n1, n2, n3 := startCluster(t)
	old := n3.disk.clone()
	restarted := mustStartNode(t, "n3", n3.disk)
	exchangeHandshakes(n1, restarted)
	exchangeHandshakes(n2, restarted)
	require.NoError(t, restarted.NotReadyReason())
	require.Empty(t, restarted.haltReason)

	var process *testNode
	for range 5 {
		process = mustStartNode(t, "n3", old)
	}
	require.Empty(t, process.haltReason)
	rejected, _ := exchangeHandshakes(n1, process)
	assert.Contains(t, rejected.GetDetail(), "members replace n3")
	process.clock.Advance(awaitAllVotersTimeout)
	process.Tick()
	_, rejected = exchangeHandshakes(n2, process)
	require.NotNil(t, rejected, "it uses no connection until it halts")
	require.False(t, process.HasJoined())
	process.Tick()
	require.Empty(t, process.haltReason, "its introduction must still reach the node that reports the copy")
	process.clock.Advance(staleDiskHaltDelay)
	process.Tick()
	assert.Contains(t, process.haltReason, "the node was started after this copy was made")
	_, err := startNode("n3", old)
	require.ErrorIs(t, err, ErrDiskDisabled)
	require.ErrorContains(t, err, "members replace n3")
	assert.Empty(t, mustStartNode(t, "n3", n3.disk).haltReason)
}

// With two simultaneous connections, acknowledgments on one can overtake the handshake on the other.
func TestDelayedHandshakeIsNotStaleDisk(t *testing.T) {
	n1, _, n3 := startCluster(t)
	late := n3.NewHandshake("n1")
	n1.RecordPeerAck("n3", 7, 9)
	require.Nil(t, n1.AdmitPeer("n3", late))
	restarted := mustStartNode(t, "n3", n3.disk)
	assert.Contains(t, n1.AdmitPeer("n3", restarted.NewHandshake("n1")).GetDetail(), "old copy", "it was in term 7")
}

// A restarted node waits briefly for all voters, because the last one to respond may be the only one
// that can detect a disk rollback.
func TestWaitForVotersTimesOut(t *testing.T) {
	n1, n2, n3 := startCluster(t)
	n2.disk.appendConfig(5, n2.disk.members...)
	returned := mustStartNode(t, "n1", n1.disk)
	exchangeHandshakes(returned, n2)
	assert.ErrorContains(t, returned.NotReadyReason(), "waiting for other members to respond: n3")
	n3.disk.Status.Term = 8
	exchangeHandshakes(returned, n3)
	assert.NoError(t, returned.NotReadyReason())
	assert.Equal(t, raftwire.VoteRestrictions{}.WithPeerState(8, 5, 2), returned.disk.abstainedHistory)

	returned = mustStartNode(t, "n1", n1.disk)
	returned.clock.Advance(awaitAllVotersTimeout)
	returned.Tick()
	assert.Error(t, returned.NotReadyReason(), "one of three is no majority")
	exchangeHandshakes(returned, n2)
	assert.NoError(t, returned.NotReadyReason())
}

// A wiped member must not rejoin until its demotion is committed, because the demotion could still be
// rolled back.
func TestEmptyDiskWaitsForMembershipCommit(t *testing.T) {
	n1, _, _ := startCluster(t)
	n1.disk.appendConfig(1, raftwire.Server{Node: "n1", Address: "n1:1", IsVoter: true},
		raftwire.Server{Node: "n2", Address: "n2:1", IsJoining: true})
	n1.disk.configUncommitted = true
	n2 := mustStartNode(t, "n2", nil)
	rejected, _ := exchangeHandshakes(n1, n2)
	assert.Contains(t, rejected.GetDetail(), "membership change to commit")
	assert.Empty(t, n2.ClusterID(), "the leader may lose the change")
	n1.disk.configUncommitted = false
	rejected, _ = exchangeHandshakes(n1, n2)
	assert.Nil(t, rejected)
}

// Rejecting a second connection must not clear the peer's disk ID. The first connection stays open, so
// the peer would not send its ID again.
func TestRejectedSecondConnectionKeepsDiskID(t *testing.T) {
	n1, _, _ := startCluster(t)
	n1.disk.appendConfig(1, raftwire.Server{Node: "n1", Address: "n1:1", IsVoter: true},
		raftwire.Server{Node: "n2", Address: "n2:1", IsJoining: true})
	n2 := mustStartNode(t, "n2", nil)
	rejected, _ := exchangeHandshakes(n1, n2)
	require.Nil(t, rejected)

	n1.disk.configUncommitted = true
	require.NotNil(t, n1.receiveHandshake("n2", n2.NewHandshake("n1")))
	assert.Equal(t, n2.DiskID("n2"), n1.DiskID("n2"), "both nodes have dialed, and another member changes")

	_, foreign, _ := startCluster(t)
	require.NotNil(t, n1.receiveHandshake("n2", foreign.NewHandshake("n1")))
	assert.Equal(t, n2.DiskID("n2"), n1.DiskID("n2"), "the introduction of an earlier process arrives late")
}

// A handshake from a rejected node does not count towards the majority that a restarted node
// waits for.
func TestRejectedPeersDoNotCountTowardRejoinQuorum(t *testing.T) {
	n1, _, _ := startCluster(t)
	returned := mustStartNode(t, "n1", n1.disk)
	returned.clock.Advance(awaitAllVotersTimeout)
	for _, other := range []string{"n2", "n3"} {
		foreign := &lockstepv1.PeerHandshake{DiskId: other, ClusterId: "another cluster", StartCount: 1, ProcessId: 1}
		require.NotNil(t, returned.AdmitPeer(other, foreign))
	}
	returned.Tick()
	assert.Error(t, returned.NotReadyReason())
}

// n3 was offline when n4 joined. n2 is lost and n1 has started removing it, so n1 and n4 report
// different member lists. All three are needed for a majority.
func TestPeerConfirmedDespiteDifferingMemberLists(t *testing.T) {
	n1, _, n3 := startCluster(t)
	n4 := mustStartNode(t, "n4", n1.disk.clone())
	with := append(slices.Clone(n1.disk.members), raftwire.Server{Node: "n4", Address: "n4:1", DiskID: n4.diskIdentity.DiskID, IsVoter: true})
	n4.disk.appendConfig(2, with...)
	n1.disk.appendConfig(2, slices.Concat(with[:1], with[2:])...)
	back := mustStartNode(t, "n3", n3.disk)
	assert.Contains(t, back.receiveHandshake("n4", n4.NewHandshake("n3")).GetDetail(), "does not recognize n4", "no peer confirms it")
	back.clock.Advance(awaitAllVotersTimeout)
	rejected := back.receiveHandshake("n4", n4.NewHandshake("n3"), n1)
	assert.NotContains(t, rejected.GetDetail(), "does not recognize")
	assert.False(t, back.IsNonMember("n4"))
	assert.True(t, back.IsNonMember("n5"))
}

// n2 is a non-voter that was offline when n3 replaced n1, the only voter.
func TestFormerSoleVoterConfirmsItsReplacement(t *testing.T) {
	n1, n2, _ := startCluster(t)
	member := func(p *testNode, voter bool) raftwire.Server {
		return raftwire.Server{Node: p.nodeID, Address: p.nodeID + ":1", DiskID: p.diskIdentity.DiskID, IsVoter: voter}
	}
	n1.disk.appendConfig(2, member(n1, true), member(n2, false))
	n2.disk.appendConfig(2, member(n1, true), member(n2, false))
	n3 := mustStartNode(t, "n3", n1.disk.clone())
	n1.disk.appendConfig(3, member(n1, true), member(n2, false), member(n3, true))
	n3.disk.appendConfig(4, member(n2, false), member(n3, true))
	n2.disk.leaderless = true
	back := mustStartNode(t, "n2", n2.disk)
	assert.Contains(t, back.receiveHandshake("n3", n3.NewHandshake("n2")).GetDetail(), "does not recognize n3", "it may be an unknown node")
	assert.Nil(t, back.receiveHandshake("n3", n3.NewHandshake("n2"), n1))
	assert.NoError(t, back.NotReadyReason())
}

func TestSoleVoterRejectsUnknownNode(t *testing.T) {
	n1, _, _ := startCluster(t)
	only := raftwire.Server{Node: "n1", Address: "n1:1", DiskID: n1.diskIdentity.DiskID, IsVoter: true}
	n1.disk.appendConfig(2, only)
	n9 := mustStartNode(t, "n9", n1.disk.clone())
	n9.disk.appendConfig(3, only, raftwire.Server{Node: "n9", Address: "n9:1", DiskID: n9.diskIdentity.DiskID, IsVoter: true})
	back := mustStartNode(t, "n1", n1.disk)
	assert.NotNil(t, back.receiveHandshake("n9", n9.NewHandshake("n1")))
	assert.True(t, back.IsNonMember("n9"))
}

func TestDelayedHandshakeIsNotSplitBrain(t *testing.T) {
	n1, _, n3 := startCluster(t)
	late := n3.NewHandshake("n1")
	exchangeHandshakes(n1, mustStartNode(t, "n3", n3.disk))
	require.NotNil(t, n1.AdmitPeer("n3", late))
	require.Empty(t, n1.deps.SplitBrainMonitor.Findings())
}

// startBootstrappingNode returns a bootstrapping node that has stored the initial member list, while the other two
// nodes have not. The callback is used as Deps.OnIdentityChange.
func startBootstrappingNode(t *testing.T, onChange func()) *testNode {
	t.Helper()
	n1 := mustStartNode(t, "n1", nil)
	n1.deps.OnIdentityChange = onChange
	require.Nil(t, n1.initClusterWith(mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)))
	require.ErrorContains(t, n1.NotReadyReason(), "waiting for n2, n3 to agree")
	return n1
}

func TestPersistingInitialMembersNotifiesPeers(t *testing.T) {
	changes := 0
	startBootstrappingNode(t, func() { changes++ })
	assert.Equal(t, 1, changes)
}

func TestOnlyInitialMemberCompletesBootstrap(t *testing.T) {
	n1 := startBootstrappingNode(t, func() {})
	hs := mustStartNode(t, "n9", nil).NewHandshake("n1")
	hs.ClusterId, hs.Bootstrapping = n1.diskIdentity.ClusterID, false
	assert.NotNil(t, n1.AdmitPeer("n9", hs))
	assert.Empty(t, n1.disk.members)
	assert.False(t, n1.HasJoined())
}

// An uncommitted removal must not disable the member's disk, because the removal may still be rolled back.
func TestUncommittedRemovalKeepsDiskValid(t *testing.T) {
	n1, _, n3 := startCluster(t)
	n1.disk.appendConfig(2, n1.disk.members[:2]...)
	n1.disk.configUncommitted = true
	assert.Nil(t, n3.AdmitPeer("n1", n1.NewHandshake("n3")))
}

func TestMemberListMismatchErrorShowsBothLists(t *testing.T) {
	n1, hs := mustStartNode(t, "n1", nil), mustStartNode(t, "n2", nil).NewHandshake("n1")
	hs.Members = hs.GetMembers()[:2]
	assert.Contains(t, n1.InitCluster(map[string]*lockstepv1.PeerHandshake{"n2": hs}).GetDetail(),
		"n1 has n1=n1:1,n2=n2:1,n3=n3:1, n2 has n1=n1:1,n2=n2:1;")
}

// Otherwise a stale copy could catch up with the original's start count by restarting in isolation.
func TestProbeOfOwnAddressDoesNotCountAsStart(t *testing.T) {
	n1, _, _ := startCluster(t)
	first := mustStartNode(t, "n1", n1.disk).NewHandshake("n1")
	assert.Equal(t, first.GetStartCount(), mustStartNode(t, "n1", n1.disk).NewHandshake("n1").GetStartCount())
}

func TestTransientRejectionIsNotRemoval(t *testing.T) {
	n1, _, _ := startCluster(t)
	n1.disk.leaderless = true
	n1.RecordRejectionByPeer(transientProblem("n2 is ruling out a duplicate"))
	n1.RecordRejectionByPeer(&lockstepv1.Problem{Code: lockstepv1.Code_CODE_STOPPING, Detail: "n3 is stopping"})
	require.NoError(t, n1.RemovalReason())
	n1.RecordRejectionByPeer(removedMemberProblem("n1", "orders"))
	assert.Error(t, n1.RemovalReason())
}
