package raftwire

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire/memstore"
)

// newTestDispatcher returns a dispatcher whose stores contain the given log and snapshot.
func newTestDispatcher(t *testing.T, h *haltRecorder, first uint64, terms []uint64, newest logPosition) *rpcDispatcher {
	t.Helper()
	g := newTestGuard(h)
	disk := memstore.New()
	stable, err := openStableStore(disk, g)
	require.NoError(t, err)
	require.NoError(t, stable.SetUint64([]byte(keyCurrentTerm), 5))
	snapshots, err := openSnapshotStore(disk, g)
	require.NoError(t, err)
	if newest.index > 0 {
		sink, err := snapshots.Create(1, newest.index, newest.term, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		require.NoError(t, sink.Close())
	}
	return &rpcDispatcher{
		consumerCh: make(chan raft.RPC), log: newLogWithEntries(t, h, disk, first, terms...),
		snapshots: snapshots, stableStore: stable, storeGuard: g,
		clock:         g.clock,
		electionTimer: &electionTimer{clock: g.clock, stableStore: stable},
		queueTimeouts: queueTimeouts{otherRPC: time.Minute, vote: time.Minute, appendEntries: time.Hour, snapshotInstall: time.Hour},
	}
}

// acceptAllRPCs simulates a Raft that accepts every request. It returns the requests on a channel.
func acceptAllRPCs(t *testing.T, g *rpcDispatcher) <-chan any {
	t.Helper()
	seen := make(chan any, 16)
	stop := make(chan struct{})
	t.Cleanup(func() { close(stop) })
	go func() {
		for {
			select {
			case rpc := <-g.consumerCh:
				seen <- rpc.Command
				switch rpc.Command.(type) {
				case *raft.InstallSnapshotRequest:
					io.Copy(io.Discard, rpc.Reader)
					rpc.Respond(&raft.InstallSnapshotResponse{Term: 5, Success: true}, nil)
				default:
					rpc.Respond(&raft.AppendEntriesResponse{Term: 5, Success: true}, nil)
				}
			case <-stop:
				return
			}
		}
	}()
	return seen
}

func TestU9_RedundantInstallIsDropped(t *testing.T) {
	for name, c := range map[string]struct {
		first   uint64
		terms   []uint64
		newest  logPosition
		request *raft.InstallSnapshotRequest
		dropped bool
	}{
		"empty node":                       {request: newInstallRequest(5, 8, 2, 4)},
		"log ends before":                  {first: 1, terms: []uint64{1, 1}, request: newInstallRequest(5, 8, 2, 4)},
		"log holds its last entry":         {first: 6, terms: []uint64{2, 2, 2, 3, 3}, request: newInstallRequest(5, 8, 2, 4), dropped: true},
		"log holds another entry there":    {first: 6, terms: []uint64{1, 1, 1, 1}, request: newInstallRequest(5, 8, 2, 4)},
		"a newer snapshot":                 {newest: logPosition{9, 3}, request: newInstallRequest(5, 8, 2, 4), dropped: true},
		"the same snapshot":                {newest: logPosition{8, 2}, request: newInstallRequest(5, 8, 2, 4), dropped: true},
		"an older snapshot":                {newest: logPosition{7, 2}, request: newInstallRequest(5, 8, 2, 4)},
		"a leader of the past is for Raft": {newest: logPosition{9, 3}, request: newInstallRequest(4, 8, 2, 4)},
		"a leader of the future, needless": {newest: logPosition{9, 3}, request: newInstallRequest(6, 8, 2, 4), dropped: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHaltRecorder()
			g := newTestDispatcher(t, h, c.first, c.terms, c.newest)
			seen := acceptAllRPCs(t, g)
			data := strings.NewReader("data")
			response, dropped, err := g.installSnapshot(t.Context(), c.request, data)
			require.NoError(t, err)
			require.Equal(t, c.dropped, dropped)
			require.Zero(t, data.Len(), "the data is read in any case")
			require.True(t, response.Response.(*raft.InstallSnapshotResponse).Success)
			if c.dropped {
				require.Empty(t, seen)
			} else {
				require.Equal(t, c.request, <-seen)
			}
		})
	}
}

func TestU9_InstallBlocksOtherRequests(t *testing.T) {
	g := newTestDispatcher(t, newHaltRecorder(), 0, nil, logPosition{})
	heartbeat := &raft.AppendEntriesRequest{Term: 5}
	// Raft is handling an ordinary request, so the installation must wait for its response.
	ordinary := make(chan error, 2)
	go func() {
		_, err := g.dispatch(t.Context(), heartbeat, make(chan raft.RPCResponse, 1))
		ordinary <- err
	}()
	first := <-g.consumerCh
	require.Equal(t, any(heartbeat), first.Command)
	installed := make(chan error, 1)
	go func() {
		_, _, err := g.installSnapshot(t.Context(), newInstallRequest(5, 8, 2, 0), strings.NewReader(""))
		installed <- err
	}()
	require.Eventually(t, func() bool { return !g.snapshotInstallMu.TryRLock() || releaseReadLock(g) }, waitTimeout, pollInterval)
	select {
	case rpc := <-g.consumerCh:
		t.Fatalf("%T was passed to Raft before the previous RPC got its response", rpc.Command)
	default:
	}
	first.Respond(&raft.AppendEntriesResponse{}, nil)
	require.NoError(t, <-ordinary)
	// Now Raft is handling the installation, so no other request may reach it.
	second := <-g.consumerCh
	require.IsType(t, &raft.InstallSnapshotRequest{}, second.Command)
	require.False(t, g.snapshotInstallMu.TryRLock())
	go func() {
		_, err := g.dispatch(t.Context(), heartbeat, make(chan raft.RPCResponse, 1))
		ordinary <- err
	}()
	second.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
	require.NoError(t, <-installed)
	third := <-g.consumerCh
	require.Equal(t, any(heartbeat), third.Command)
	third.Respond(&raft.AppendEntriesResponse{}, nil)
	require.NoError(t, <-ordinary)
}

// releaseReadLock releases the read lock after a successful TryRLock.
func releaseReadLock(g *rpcDispatcher) bool {
	g.snapshotInstallMu.RUnlock()
	return false
}

func TestU9_TruncatedSnapshotFails(t *testing.T) {
	g := newTestDispatcher(t, newHaltRecorder(), 0, nil, logPosition{9, 3})
	_, dropped, err := g.installSnapshot(t.Context(), newInstallRequest(5, 8, 2, 4), io.MultiReader(strings.NewReader("da"), failingReader{}))
	require.True(t, dropped)
	require.ErrorIs(t, err, errDisk)
}

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errDisk }

func TestU9_RequestOnClosedStreamIsDropped(t *testing.T) {
	g := newTestDispatcher(t, newHaltRecorder(), 0, nil, logPosition{})
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := errors.New("stream reset")
	cancel(gone)
	_, err := g.dispatch(ctx, &raft.AppendEntriesRequest{Term: 5}, make(chan raft.RPCResponse, 1))
	require.ErrorIs(t, err, gone)
}

func TestU4_SnapshottedEntriesAreTrimmed(t *testing.T) {
	newest := logPosition{8, 2}
	for name, c := range map[string]struct {
		first      uint64
		terms      []uint64
		prev       logPosition
		entries    []*raft.Log
		wantPrev   logPosition
		wantFirst  uint64
		wantNumber int
	}{
		"previous entry is the snapshot's last": {prev: newest, entries: makeEntries(9, 3, 3), wantFirst: 9, wantNumber: 2},
		"the same, log goes on after it": {
			first: 9, terms: []uint64{4}, prev: newest, entries: makeEntries(9, 3, 3), wantFirst: 9, wantNumber: 2,
		},
		"Raft can look it up": {
			first: 7, terms: []uint64{2, 2}, prev: newest, entries: makeEntries(9, 3), wantPrev: newest, wantFirst: 9, wantNumber: 1,
		},
		"behind the snapshot": {prev: logPosition{9, 3}, entries: makeEntries(10, 3), wantPrev: logPosition{9, 3}, wantFirst: 10, wantNumber: 1},
		"partly covered":      {prev: logPosition{6, 2}, entries: makeEntries(7, 2, 2, 3), wantFirst: 9, wantNumber: 1},
		"from the beginning":  {prev: logPosition{}, entries: makeEntries(1, 1, 1, 1, 1, 1, 1, 1, 2, 3), wantFirst: 9, wantNumber: 1},
		"all covered":         {prev: logPosition{4, 1}, entries: makeEntries(5, 1, 1), wantNumber: 0},
		"no entries, covered": {prev: logPosition{4, 1}, wantNumber: 0},
		"another entry at the snapshot's end": {
			prev: logPosition{6, 2}, entries: makeEntries(7, 1, 1, 1), wantPrev: logPosition{6, 2}, wantFirst: 7, wantNumber: 3,
		},
		"another previous at the snapshot's end": {
			prev: logPosition{8, 1}, entries: makeEntries(9, 3), wantPrev: logPosition{8, 1}, wantFirst: 9, wantNumber: 1,
		},
		"heartbeat": {wantNumber: 0},
	} {
		t.Run(name, func(t *testing.T) {
			g := newTestDispatcher(t, newHaltRecorder(), c.first, c.terms, newest)
			seen := acceptAllRPCs(t, g)
			request := &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: c.prev.index, PrevLogTerm: c.prev.term, Entries: c.entries}
			_, err := g.dispatch(t.Context(), request, make(chan raft.RPCResponse, 1))
			require.NoError(t, err)
			got := (<-seen).(*raft.AppendEntriesRequest)
			require.Equal(t, c.wantPrev, logPosition{got.PrevLogEntry, got.PrevLogTerm})
			require.Len(t, got.Entries, c.wantNumber)
			if c.wantNumber > 0 {
				require.Equal(t, c.wantFirst, got.Entries[0].Index)
			}
		})
	}
}

func TestU1_HeartbeatsHaveNoFastPath(t *testing.T) {
	g := newTestDispatcher(t, newHaltRecorder(), 0, nil, logPosition{})
	transport := &Transport{dispatcher: g}
	transport.SetHeartbeatHandler(func(raft.RPC) { t.Error("the fast path was used") })
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: newRPCHeader(testNodeID), Term: 5}
	require.True(t, isHeartbeat(heartbeat))
	require.False(t, isHeartbeat(&raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 1}))
	require.False(t, isHeartbeat(&raft.AppendEntriesRequest{Term: 5, Entries: makeEntries(1, 1)}))
	got, err := decodeRequest(encodeAppend(nil, heartbeat), testNodeID)
	require.NoError(t, err)
	go g.dispatch(t.Context(), got, make(chan raft.RPCResponse, 1))
	rpc := <-transport.Consumer()
	require.Equal(t, heartbeat, rpc.Command)
	rpc.Respond(&raft.AppendEntriesResponse{}, nil)
}

func TestU9_TimedOutRequestIsDropped(t *testing.T) {
	heartbeat := &raft.AppendEntriesRequest{Term: 5}
	g, clock := newTestDispatcher(t, newHaltRecorder(), 0, nil, logPosition{}), clockwork.NewFakeClock()
	g.clock = clock
	t.Run("for Raft", func(t *testing.T) {
		passed := make(chan error, 1)
		go func() {
			_, err := g.dispatch(t.Context(), heartbeat, make(chan raft.RPCResponse, 1))
			passed <- err
		}()
		require.NoError(t, clock.BlockUntilContext(t.Context(), 1))
		clock.Advance(g.queueTimeouts.otherRPC)
		require.ErrorIs(t, <-passed, errQueueTimeout)
	})
	t.Run("for an installation", func(t *testing.T) {
		_, err := g.deliverToRaft(t.Context(), clock.Now(), raft.RPC{Command: heartbeat}, nil)
		require.ErrorIs(t, err, errQueueTimeout)
	})
	require.Equal(t, g.queueTimeouts.appendEntries, g.queueTimeouts.forRequest(&raft.AppendEntriesRequest{Entries: makeEntries(1, 1)}))
	require.Equal(t, g.queueTimeouts.otherRPC, g.queueTimeouts.forRequest(&raft.RequestVoteRequest{}))
}

// A disk that was restored from an old copy may have forgotten votes and committed entries.
func TestNodeAbstainsAfterPossibleStateLoss(t *testing.T) {
	h := new(haltRecorder)
	g := newTestDispatcher(t, h, 1, []uint64{1, 2}, logPosition{})
	bounds := VoteRestrictions{}.WithPeerState(7, 3, 3).WithPeerState(4, 2, 9)
	bounds.requiredEntryExpiresAt = g.clock.Now().Add(time.Minute)
	vote := func(term, lastTerm, lastIndex uint64) bool {
		return g.rejectIfAbstaining(&raft.RequestVoteRequest{Term: term, LastLogTerm: lastTerm, LastLogIndex: lastIndex}) == nil
	}
	preVote := func(term, lastTerm, lastIndex uint64) bool {
		return g.rejectIfAbstaining(&raft.RequestPreVoteRequest{Term: term, LastLogTerm: lastTerm, LastLogIndex: lastIndex}) == nil
	}
	require.True(t, vote(1, 1, 1), "it knows of no past")
	g.voteFilter.voteRestrictions.Store(&bounds)
	require.False(t, vote(7, 3, 3), "it may have voted")
	require.True(t, preVote(7, 3, 3), "the candidate must get to a later term")
	require.True(t, vote(8, 3, 3))
	require.False(t, vote(8, 2, 9), "that log may lack a committed entry")
	require.False(t, preVote(8, 2, 9))

	response, err := g.dispatch(t.Context(), &raft.RequestVoteRequest{Term: 7}, nil)
	require.NoError(t, err)
	require.Equal(t, &raft.RequestVoteResponse{Term: 7}, response.Response)

	require.NoError(t, g.log.StoreLog(&raft.Log{Index: 3, Term: 3}))
	require.True(t, vote(8, 2, 9), "Raft sees that this log is the longer one")
	require.False(t, vote(7, 3, 3), "a vote is never given twice")
	require.NoError(t, g.log.DeleteRange(3, 3))
	bounds.requiredEntryExpiresAt = g.clock.Now()
	require.True(t, vote(8, 2, 9), "whoever has the entry may be gone forever")
}

// A request that is canceled while waiting for a snapshot install must be dropped. Otherwise a delayed
// Campaign call could trigger an unnecessary election.
func TestRequestCanceledDuringInstallIsDropped(t *testing.T) {
	g := newTestDispatcher(t, newHaltRecorder(), 0, nil, logPosition{})
	seen := acceptAllRPCs(t, g)
	for range 100 { // Raft may not be ready immediately
		ctx, cancel := context.WithCancel(t.Context())
		g.snapshotInstallMu.Lock()
		passed := make(chan error, 1)
		go func() {
			_, err := g.dispatch(ctx, &raft.TimeoutNowRequest{}, make(chan raft.RPCResponse, 1))
			passed <- err
		}()
		cancel()
		g.snapshotInstallMu.Unlock()
		require.ErrorIs(t, <-passed, context.Canceled)
	}
	require.Empty(t, seen)
}
