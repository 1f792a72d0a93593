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

// disk is a fake disk whose Raft state is set directly by the tests.
type disk struct {
	raftwire.Status
	lastTerm, lastIndex uint64
	undecided           bool
	leaderless          bool
	past                raftwire.AbstainBounds
	members, before     []raftwire.Server
	kept                map[string][]byte
}

var _ Raft = (*disk)(nil)

func (d *disk) Term() uint64                { return d.Status.Term }
func (d *disk) LastIndex() uint64           { return d.lastIndex }
func (d *disk) LastTerm() uint64            { return d.lastTerm }
func (d *disk) IsMembershipCommitted() bool { return !d.undecided }
func (d *disk) Members() []raftwire.Server  { return d.members }
func (d *disk) CommittedMembers() []raftwire.Server {
	if d.undecided {
		return d.before
	}
	return d.members
}

func (d *disk) Leader() (node, address string) {
	if d.leaderless {
		return "", ""
	}
	return "n1", "n1:1"
}
func (d *disk) LoadLocal(key string) ([]byte, error)                           { return d.kept[key], nil }
func (d *disk) SaveLocal(key string, data []byte)                              { d.kept[key] = data }
func (d *disk) AbstainFromVoting(past raftwire.AbstainBounds, _ time.Duration) { d.past = past }
func (d *disk) Bootstrap(servers []raftwire.Server) error {
	d.append(1, servers...)
	return nil
}

// append writes a configuration to the log.
func (d *disk) append(term uint64, members ...raftwire.Server) {
	d.Status.Term, d.lastTerm, d.before, d.members = max(d.Status.Term, term), term, d.members, members
	d.lastIndex++
}

// copied returns a copy of the disk.
func (d *disk) copied() *disk {
	other := *d
	other.members, other.kept = slices.Clone(d.members), maps.Clone(d.kept)
	return &other
}

// process is a node that runs on a disk.
type process struct {
	*Keeper
	node  string
	disk  *disk
	clock *clockwork.FakeClock
	// halted is the halt reason, if any.
	halted string
}

var random = rand.New(rand.NewPCG(1, 2))

// start starts a node of the cluster n1, n2, n3. If d is nil, the node gets an empty disk.
func start(t *testing.T, node string, d *disk) *process {
	t.Helper()
	if d == nil {
		d = &disk{kept: make(map[string][]byte)}
	}
	p, err := begin(node, d)
	require.NoError(t, err)
	return p
}

func begin(node string, d *disk) (*process, error) {
	p := &process{node: node, disk: d, clock: clockwork.NewFakeClock()}
	keeper, err := Open(Config{
		Node: node, Address: node + ":1", Cluster: "orders", Epoch: 1, Members: map[string]string{"n1": "n1:1", "n2": "n2:1", "n3": "n3:1"},
	}, Deps{
		Raft: d, Epoch: func() uint64 { return 1 }, Rand: random, Clock: p.clock, Logger: slog.New(slog.DiscardHandler),
		Changed: func() {}, CreatingCluster: func() {}, Halt: func(reason error) { p.halted = reason.Error() },
		SplitBrain: splitbrain.New("", slog.New(slog.DiscardHandler)),
	})
	p.Keeper = keeper
	return p, err
}

// introducePair introduces two nodes to each other and returns any rejections. The remaining nodes are
// available to confirm member lists.
func introducePair(a, b *process, others ...*process) (rejectedB, rejectedA *lockstepv1.Problem) {
	fromA, fromB := a.Introduce(b.node), b.Introduce(a.node)
	return a.receiveIntro(b.node, fromB, others...), b.receiveIntro(a.node, fromA, others...)
}

// receiveIntro delivers an introduction and returns any rejection. The other nodes are available to
// confirm the sender's member list.
func (p *process) receiveIntro(from string, intro *lockstepv1.PeerHandshake, others ...*process) *lockstepv1.Problem {
	if ask := p.Witnesses(from, intro); ask != nil {
		responses := make(map[string]*lockstepv1.PeerHandshake)
		for _, other := range others {
			if ask[other.node] != "" {
				responses[other.node] = other.Introduce(p.node)
			}
		}
		p.Confirm(from, intro, responses)
	}
	return p.Admit(from, intro)
}

// formed returns three nodes that have just formed a cluster.
func formed(t *testing.T) (n1, n2, n3 *process) {
	t.Helper()
	n1, n2, n3 = start(t, "n1", nil), start(t, "n2", nil), start(t, "n3", nil)
	require.Nil(t, n1.initWith(n2, n3))
	for range 3 {
		introducePair(n1, n2)
		introducePair(n1, n3)
		introducePair(n2, n3)
	}
	for _, n := range []*process{n1, n2, n3} {
		require.NoError(t, n.NotReadyReason(), n.node)
		require.Equal(t, n1.ClusterID(), n.ClusterID(), n.node)
	}
	return n1, n2, n3
}

// withDisk returns the configuration with one member's disk ID replaced. An empty ID means that the
// disk is not registered yet.
func withDisk(members []raftwire.Server, node, disk string) []raftwire.Server {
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
	n1, n2, n3 := formed(t)
	replaced := withDisk(n1.disk.members, "n3", "another disk")
	n1.disk.append(2, replaced...)
	n2.disk.append(2, replaced...)
	old := start(t, "n3", n3.disk)
	for _, other := range []*process{n1, n2} {
		require.Nil(t, other.receiveIntro("n3", &lockstepv1.PeerHandshake{DiskId: "another disk", StartCount: 1}))
		theirs, own := introducePair(other, old)
		assert.Contains(t, theirs.GetDetail(), "members replace n3")
		assert.Contains(t, own.GetDetail(), "members replace n3")
		assert.Equal(t, "another disk", other.Disk("n3"), "%s takes the old disk for the one of n3", other.node)
	}
	assert.ErrorContains(t, old.NotReadyReason(), "disk that has been replaced")
	assert.ErrorIs(t, old.NotReadyReason(), ErrDiskRejected)
}

// A node that has just started must not be told to delete its data because another node's disk is
// wrong.
func TestPeerFaultIsNotLocalFault(t *testing.T) {
	n1, n2, n3 := formed(t)
	n2.disk.append(2, withDisk(n1.disk.members, "n3", "another disk")...)
	old, returned := start(t, "n3", n3.disk), start(t, "n2", n2.disk)
	before := returned.NotReadyReason()
	rejected, _ := introducePair(returned, old)
	assert.Contains(t, rejected.GetDetail(), "members replace n3")
	assert.Equal(t, before, returned.NotReadyReason())
}

// A lagging node may only know a peer's previous disk ID, which must not affect the peer.
func TestLaggingNodeAcceptsNewerDisk(t *testing.T) {
	n1, n2, n3 := formed(t)
	fresh := start(t, "n3", n3.disk.copied())
	introducePair(n2, fresh)
	fresh.disk.append(2, n1.disk.members...)
	n1.disk.members = withDisk(n1.disk.members, "n3", "the former disk")
	theirs, own := introducePair(n1, fresh)
	assert.Nil(t, theirs)
	assert.Nil(t, own)
}

func TestLogWithoutIdentityIsRejected(t *testing.T) {
	n1, _, _ := formed(t)
	delete(n1.disk.kept, recordKey)
	_, err := begin("n1", n1.disk)
	require.ErrorIs(t, err, errNoIdentity)
}

// A voter whose disk is unknown may have voted with another disk.
func TestEmptyDiskCannotReplaceUnknownVoter(t *testing.T) {
	n1, _, n3 := formed(t)
	n1.disk.append(4, withDisk(n1.disk.members, "n3", "")...)
	wiped := start(t, "n3", nil)
	theirs, own := introducePair(n1, wiped)
	assert.Contains(t, theirs.GetDetail(), "members replace n3")
	assert.Contains(t, own.GetDetail(), "members replace n3")
	assert.Equal(t, n3.Disk("n3"), n1.Disk("n3"), "the leader would record the empty disk as a voter's")
	assert.NotEmpty(t, n1.Disk("n2"))
}

// Two wiped nodes may connect to each other first. Both must still report how to rejoin the existing cluster.
func TestWipedNodesDoNotMisleadEachOther(t *testing.T) {
	n1, _, _ := formed(t)
	n2, n3 := start(t, "n2", nil), start(t, "n3", nil)
	introducePair(n1, n2)
	introducePair(n1, n3)
	introducePair(n2, n3)
	assert.ErrorContains(t, n2.NotReadyReason(), "members replace n2")
	assert.ErrorContains(t, n3.NotReadyReason(), "members replace n3")
	assert.ErrorIs(t, n3.NotReadyReason(), ErrDiskRejected)

	n1.disk.append(1, raftwire.Server{Node: "n1", Address: "n1:1", Voter: true}, raftwire.Server{Node: "n2", Address: "n2:1", Joining: true})
	intro := n1.Introduce("n2")
	n2.heard["n1"] = intro
	introducePair(n2, n3)
	assert.ErrorContains(t, n2.NotReadyReason(), "once it reconnects to n1")
	require.Nil(t, n2.receiveIntro("n1", intro))
	assert.NoError(t, n2.NotReadyReason())
}

// Restarting a disk that was restored from an old copy must not make it look current.
func TestStaleCopyDetectedAcrossRestarts(t *testing.T) {
	n1, n2, n3 := formed(t)
	old := n3.disk.copied()
	restarted := start(t, "n3", n3.disk)
	introducePair(n1, restarted)
	introducePair(n2, restarted)
	require.NoError(t, restarted.NotReadyReason())
	require.Empty(t, restarted.halted)

	var process *process
	for range 5 {
		process = start(t, "n3", old)
	}
	require.Empty(t, process.halted)
	rejected, _ := introducePair(n1, process)
	assert.Contains(t, rejected.GetDetail(), "members replace n3")
	process.clock.Advance(quorumWait)
	process.Proceed()
	_, rejected = introducePair(n2, process)
	require.NotNil(t, rejected, "it uses no connection until it halts")
	require.False(t, process.Ready())
	process.Proceed()
	require.Empty(t, process.halted, "its introduction must still reach the node that reports the copy")
	process.clock.Advance(haltDelay)
	process.Proceed()
	assert.Contains(t, process.halted, "the node was started after this copy was made")
	_, err := begin("n3", old)
	require.ErrorIs(t, err, ErrOutdated)
	require.ErrorContains(t, err, "members replace n3")
	assert.Empty(t, start(t, "n3", n3.disk).halted)
}

// With two simultaneous connections, acknowledgments on one can overtake the introduction on the other.
func TestLateIntroductionIsNotStaleCopy(t *testing.T) {
	n1, _, n3 := formed(t)
	late := n3.Introduce("n1")
	n1.Acknowledged("n3", 7, 9)
	require.Nil(t, n1.Admit("n3", late))
	restarted := start(t, "n3", n3.disk)
	assert.Contains(t, n1.Admit("n3", restarted.Introduce("n1")).GetDetail(), "old copy", "it was in term 7")
}

// A restarted node waits briefly for all voters, because the last one to respond may be the only one
// that can detect a disk rollback.
func TestWaitForVotersTimesOut(t *testing.T) {
	n1, n2, n3 := formed(t)
	n2.disk.append(5, n2.disk.members...)
	returned := start(t, "n1", n1.disk)
	introducePair(returned, n2)
	assert.ErrorContains(t, returned.NotReadyReason(), "waiting for other members to respond: n3")
	n3.disk.Status.Term = 8
	introducePair(returned, n3)
	assert.NoError(t, returned.NotReadyReason())
	assert.Equal(t, raftwire.AbstainBounds{}.WithPeerState(8, 5, 2), returned.disk.past)

	returned = start(t, "n1", n1.disk)
	returned.clock.Advance(quorumWait)
	returned.Proceed()
	assert.Error(t, returned.NotReadyReason(), "one of three is no majority")
	introducePair(returned, n2)
	assert.NoError(t, returned.NotReadyReason())
}

// A wiped member must not rejoin until its demotion is committed, because the demotion could still be
// rolled back.
func TestEmptyDiskWaitsForTheClusterToAgree(t *testing.T) {
	n1, _, _ := formed(t)
	n1.disk.append(1, raftwire.Server{Node: "n1", Address: "n1:1", Voter: true}, raftwire.Server{Node: "n2", Address: "n2:1", Joining: true})
	n1.disk.undecided = true
	n2 := start(t, "n2", nil)
	rejected, _ := introducePair(n1, n2)
	assert.Contains(t, rejected.GetDetail(), "membership change to commit")
	assert.Empty(t, n2.ClusterID(), "the leader may lose the change")
	n1.disk.undecided = false
	rejected, _ = introducePair(n1, n2)
	assert.Nil(t, rejected)
}

// Rejecting a second connection must not clear the peer's disk ID. The first connection stays open, so
// the peer would not send its ID again.
func TestRejectionOfAnotherConnectionKeepsTheDiskKnown(t *testing.T) {
	n1, _, _ := formed(t)
	n1.disk.append(1, raftwire.Server{Node: "n1", Address: "n1:1", Voter: true}, raftwire.Server{Node: "n2", Address: "n2:1", Joining: true})
	n2 := start(t, "n2", nil)
	rejected, _ := introducePair(n1, n2)
	require.Nil(t, rejected)

	n1.disk.undecided = true
	require.NotNil(t, n1.receiveIntro("n2", n2.Introduce("n1")))
	assert.Equal(t, n2.Disk("n2"), n1.Disk("n2"), "both nodes have dialed, and another member changes")

	_, foreign, _ := formed(t)
	require.NotNil(t, n1.receiveIntro("n2", foreign.Introduce("n1")))
	assert.Equal(t, n2.Disk("n2"), n1.Disk("n2"), "the introduction of an earlier process arrives late")
}

// An introduction from a rejected node does not count towards the majority that a restarted node
// waits for.
func TestRejectedNodesDoNotLetANodeReturn(t *testing.T) {
	n1, _, _ := formed(t)
	returned := start(t, "n1", n1.disk)
	returned.clock.Advance(quorumWait)
	for _, other := range []string{"n2", "n3"} {
		foreign := &lockstepv1.PeerHandshake{DiskId: other, ClusterId: "another cluster", StartCount: 1, ProcessId: 1}
		require.NotNil(t, returned.Admit(other, foreign))
	}
	returned.Proceed()
	assert.Error(t, returned.NotReadyReason())
}

// n3 was offline when n4 joined. n2 is lost and n1 has started removing it, so n1 and n4 report
// different member lists. All three are needed for a majority.
func TestWitnessesMayDisagreeAboutOthers(t *testing.T) {
	n1, _, n3 := formed(t)
	n4 := start(t, "n4", n1.disk.copied())
	with := append(slices.Clone(n1.disk.members), raftwire.Server{Node: "n4", Address: "n4:1", DiskID: n4.record.Disk, Voter: true})
	n4.disk.append(2, with...)
	n1.disk.append(2, slices.Concat(with[:1], with[2:])...)
	back := start(t, "n3", n3.disk)
	assert.Contains(t, back.receiveIntro("n4", n4.Introduce("n3")).GetDetail(), "does not recognize n4", "no peer confirms it")
	back.clock.Advance(quorumWait)
	rejected := back.receiveIntro("n4", n4.Introduce("n3"), n1)
	assert.NotContains(t, rejected.GetDetail(), "does not recognize")
	assert.False(t, back.NonMember("n4"))
	assert.True(t, back.NonMember("n5"))
}

// n2 is a non-voter that was offline when n3 replaced n1, the only voter.
func TestKnownVoterNamesItsSuccessor(t *testing.T) {
	n1, n2, _ := formed(t)
	member := func(p *process, voter bool) raftwire.Server {
		return raftwire.Server{Node: p.node, Address: p.node + ":1", DiskID: p.record.Disk, Voter: voter}
	}
	n1.disk.append(2, member(n1, true), member(n2, false))
	n2.disk.append(2, member(n1, true), member(n2, false))
	n3 := start(t, "n3", n1.disk.copied())
	n1.disk.append(3, member(n1, true), member(n2, false), member(n3, true))
	n3.disk.append(4, member(n2, false), member(n3, true))
	back := start(t, "n2", n2.disk)
	assert.Contains(t, back.receiveIntro("n3", n3.Introduce("n2")).GetDetail(), "does not recognize n3", "it may be an unknown node")
	assert.Nil(t, back.receiveIntro("n3", n3.Introduce("n2"), n1))
	assert.NoError(t, back.NotReadyReason())
}

func TestSoleVoterRejectsUnknownNode(t *testing.T) {
	n1, _, _ := formed(t)
	only := raftwire.Server{Node: "n1", Address: "n1:1", DiskID: n1.record.Disk, Voter: true}
	n1.disk.append(2, only)
	n9 := start(t, "n9", n1.disk.copied())
	n9.disk.append(3, only, raftwire.Server{Node: "n9", Address: "n9:1", DiskID: n9.record.Disk, Voter: true})
	back := start(t, "n1", n1.disk)
	assert.NotNil(t, back.receiveIntro("n9", n9.Introduce("n1")))
	assert.True(t, back.NonMember("n9"))
}

func TestLateIntroductionIsNotSplitBrain(t *testing.T) {
	n1, _, n3 := formed(t)
	late := n3.Introduce("n1")
	introducePair(n1, start(t, "n3", n3.disk))
	require.NotNil(t, n1.Admit("n3", late))
	require.Empty(t, n1.deps.SplitBrain.Findings())
}

// agreeing returns a bootstrapping node that has stored the initial member list, while the other two
// nodes have not. The callback is used as Deps.Changed.
func agreeing(t *testing.T, changed func()) *process {
	t.Helper()
	n1 := start(t, "n1", nil)
	n1.deps.Changed = changed
	require.Nil(t, n1.initWith(start(t, "n2", nil), start(t, "n3", nil)))
	require.ErrorContains(t, n1.NotReadyReason(), "waiting for n2, n3 to agree")
	return n1
}

func TestAgreementIsBroadcastImmediately(t *testing.T) {
	changes := 0
	agreeing(t, func() { changes++ })
	assert.Equal(t, 1, changes)
}

func TestOnlyAFoundingMemberCompletesTheFormation(t *testing.T) {
	n1 := agreeing(t, func() {})
	intro := start(t, "n9", nil).Introduce("n1")
	intro.ClusterId, intro.Bootstrapping = n1.record.Cluster, false
	assert.NotNil(t, n1.Admit("n9", intro))
	assert.Empty(t, n1.disk.members)
	assert.False(t, n1.Ready())
}

// An uncommitted removal must not disable the member's disk, because the removal may still be rolled back.
func TestUncommittedRemovalKeepsDiskValid(t *testing.T) {
	n1, _, n3 := formed(t)
	n1.disk.append(2, n1.disk.members[:2]...)
	n1.disk.undecided = true
	assert.Nil(t, n3.Admit("n1", n1.Introduce("n3")))
}

func TestNodesWithDifferentMembersShowBothLists(t *testing.T) {
	n1, intro := start(t, "n1", nil), start(t, "n2", nil).Introduce("n1")
	intro.Members = intro.GetMembers()[:2]
	assert.Contains(t, n1.InitCluster(map[string]*lockstepv1.PeerHandshake{"n2": intro}).GetDetail(),
		"n1 has n1=n1:1,n2=n2:1,n3=n3:1, n2 has n1=n1:1,n2=n2:1;")
}

// Otherwise a stale copy could catch up with the original's start count by restarting in isolation.
func TestProbeOfOwnAddressDoesNotCountAsStart(t *testing.T) {
	n1, _, _ := formed(t)
	first := start(t, "n1", n1.disk).Introduce("n1")
	assert.Equal(t, first.GetStartCount(), start(t, "n1", n1.disk).Introduce("n1").GetStartCount())
}
