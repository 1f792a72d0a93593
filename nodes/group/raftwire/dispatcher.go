package raftwire

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
)

// rpcDispatcher passes requests from other nodes to Raft and waits for the responses. Ordinary requests
// run concurrently. Installing a snapshot blocks other requests (rule U9), so that they cannot change
// the log between the dispatcher's checks and the installation.
type rpcDispatcher struct {
	consumerCh    chan raft.RPC
	log           *logStore
	snapshots     *snapshotStore
	stableStore   *stableStore
	storeGuard    *storeFailureGuard
	clock         clockwork.Clock
	queueTimeouts queueTimeouts

	voteFilter    voteFilter
	electionTimer *electionTimer
	// onAppend, if not nil, is called for each append before it is queued for Raft.
	onAppend         func(*raft.AppendEntriesRequest)
	leaderActivityCh chan struct{}
	// appendDelay is set by Raft.DelayAppends.
	appendDelay atomic.Pointer[appendDelay]

	// snapshotInstallMu is read-locked by an ordinary request from the moment it is handed to Raft until Raft
	// has responded. An installation write-locks it.
	snapshotInstallMu       sync.RWMutex
	pendingSnapshotInstalls atomic.Int64
}

// queueTimeouts limits how long requests wait for Raft to accept them, matching the sender's timeouts.
// Otherwise a node blocked on a write or a snapshot would accumulate abandoned requests and process
// them all when it resumed.
type queueTimeouts struct {
	otherRPC, vote, appendEntries, snapshotInstall time.Duration
	// heartbeatDiskWait is how long a heartbeat waits for a write to the log; see deliverHeartbeat.
	heartbeatDiskWait time.Duration
}

func (t queueTimeouts) forRequest(request any) time.Duration {
	if a, ok := request.(*raft.AppendEntriesRequest); ok && !isHeartbeat(a) {
		return t.appendEntries
	}
	if _, isVote := request.(*raft.RequestVoteRequest); isVote {
		return t.vote
	}
	return t.otherRPC
}

// errQueueTimeout is returned for a request that timed out in the queue. Its stream is reset.
var errQueueTimeout = errors.New("raftwire: timed out waiting for Raft to accept the request")

// dispatch delivers any request other than a snapshot to Raft. responses must be a buffered channel owned
// by the caller. ctx is the stream's context; if it is canceled before Raft accepts the request, the
// request is dropped.
func (d *rpcDispatcher) dispatch(ctx context.Context, request any, responses chan raft.RPCResponse) (raft.RPCResponse, error) {
	until := d.clock.Now().Add(d.queueTimeouts.forRequest(request))
	a, isAppend := request.(*raft.AppendEntriesRequest)
	if isAppend && d.onAppend != nil {
		d.onAppend(a)
	}
	if isAppend {
		d.awaitAppendDelay(ctx, a)
	}
	if isAppend && isHeartbeat(a) && d.pendingSnapshotInstalls.Load() > 0 && d.isCurrentTerm(a.Term) {
		return newHeartbeatAck(a.Term), nil // respond without waiting for the snapshot install (rule U16)
	}
	d.snapshotInstallMu.RLock()
	defer d.snapshotInstallMu.RUnlock()
	var matchedIndex uint64
	deliver := d.deliverToRaft
	if isAppend {
		if isHeartbeat(a) { // check first, because a trimmed append can look like a heartbeat
			deliver = d.deliverHeartbeat
		}
		matchedIndex = a.PrevLogEntry + uint64(len(a.Entries))
		d.trimSnapshottedEntries(a)
	} else {
		if response := d.rejectIfAbstaining(request); response != nil {
			return raft.RPCResponse{Response: response}, nil
		}
		if preVote, isPreVote := request.(*raft.RequestPreVoteRequest); isPreVote && d.electionTimer.winsPreVoteTie(preVote) {
			return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{Term: preVote.Term}}, nil
		}
		d.voteFilter.rewriteVoteRequest(request)
	}
	response, err := deliver(ctx, until, raft.RPC{Command: request, RespChan: responses}, responses)
	switch r := response.Response.(type) {
	case *raft.AppendEntriesResponse:
		d.skipConflictingEntries(a, r)
		if r.Success && matchedIndex == 0 { // the request was a heartbeat
			trySignal(d.leaderActivityCh)
		}
	case *raft.RequestPreVoteResponse:
		r.Granted = r.Granted && !d.electionTimer.isSlowElectionActive()
	}
	return response, err
}

// appendDelay holds back entries from the leader of one term until a deadline.
type appendDelay struct {
	term     uint64
	deadline time.Time
}

// DelayAppends holds back entries from the leader of term for the given time. Heartbeats, other terms
// and appends that Raft has already received are not affected. It does not block.
func (r *Raft) DelayAppends(term uint64, delay time.Duration) {
	r.transport.dispatcher.appendDelay.Store(&appendDelay{term, r.deps.Clocks.Mono.Now().Add(delay)})
}

// awaitAppendDelay waits until the current delay ends or ctx is canceled. It ignores later calls to
// DelayAppends, so that they cannot stop replication indefinitely.
func (d *rpcDispatcher) awaitAppendDelay(ctx context.Context, a *raft.AppendEntriesRequest) {
	delay := d.appendDelay.Load()
	if delay == nil || delay.term != a.Term || len(a.Entries) == 0 {
		return
	}
	if left := d.clock.Until(delay.deadline); left > 0 {
		select {
		case <-d.clock.After(left):
		case <-ctx.Done():
		}
	}
}

func (d *rpcDispatcher) deliverToRaft(
	ctx context.Context, until time.Time, rpc raft.RPC, responses chan raft.RPCResponse,
) (raft.RPCResponse, error) {
	left := until.Sub(d.clock.Now())
	if left <= 0 {
		testprobe.Reached(testprobe.RaftRequestTimedOutInQueue)
		return raft.RPCResponse{}, errQueueTimeout
	}
	if ctx.Err() != nil { // may have been canceled while waiting for a snapshot install
		return raft.RPCResponse{}, context.Cause(ctx)
	}
	select {
	case d.consumerCh <- rpc:
	default:
		if err := d.awaitRaftAccept(ctx, left, rpc); err != nil {
			return raft.RPCResponse{}, err
		}
	}
	// Raft may now act on the request, so hold the lock until it responds, even if the sender has given up.
	return <-responses, nil
}

func (d *rpcDispatcher) awaitRaftAccept(ctx context.Context, left time.Duration, rpc raft.RPC) error {
	timer := d.clock.NewTimer(left)
	defer timer.Stop()
	select {
	case d.consumerCh <- rpc:
		return nil
	case <-timer.Chan():
		testprobe.Reached(testprobe.RaftRequestTimedOutInQueue)
		return errQueueTimeout
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// trimSnapshottedEntries drops the entries in an append that the newest snapshot already covers.
// Raft rejects an append whose previous entry is missing from the log, even if a snapshot covers
// it. The leader would then resend the snapshot, this node would discard it, and the two would loop
// forever. Trimming is safe because snapshots only contain committed entries, which every valid
// leader has.
func (d *rpcDispatcher) trimSnapshottedEntries(a *raft.AppendEntriesRequest) {
	newest := d.snapshots.lastSnapshotPosition()
	if newest.index == 0 || a.PrevLogEntry > newest.index || a.PrevLogEntry+uint64(len(a.Entries)) == 0 {
		return
	}
	if first, _ := d.log.FirstIndex(); first != 0 && first <= a.PrevLogEntry {
		return
	}
	covered := newest.index - a.PrevLogEntry
	switch {
	case covered == 0 && a.PrevLogTerm != newest.term:
		return
	case covered > 0 && covered <= uint64(len(a.Entries)) && a.Entries[covered-1].Term != newest.term:
		return
	}
	testprobe.Reached(testprobe.RaftAppendTrimmedToSnapshot)
	a.Entries = a.Entries[min(covered, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// installSnapshot hands a snapshot installation to Raft. If the node already has everything in the
// snapshot, it discards the data and responds with success.
func (d *rpcDispatcher) installSnapshot(
	ctx context.Context, request *raft.InstallSnapshotRequest, data io.Reader,
) (response raft.RPCResponse, discarded bool, err error) {
	until := d.clock.Now().Add(d.queueTimeouts.snapshotInstall)
	d.log.syncBeforeNewTerm() // the response below does not pass through Raft
	d.pendingSnapshotInstalls.Add(1)
	defer d.pendingSnapshotInstalls.Add(-1)
	d.snapshotInstallMu.Lock()
	defer d.snapshotInstallMu.Unlock()
	pos := logPosition{request.LastLogIndex, request.LastLogTerm}
	term, _ := d.stableStore.GetUint64([]byte(keyCurrentTerm))
	// Requests from older terms are passed on, so that Raft can reject them.
	if request.Term >= term && d.hasEntriesThrough(pos) {
		testprobe.Reached(testprobe.RaftSkippedRedundantSnapshot)
		if _, err := io.Copy(io.Discard, data); err != nil {
			return raft.RPCResponse{}, true, fmt.Errorf("raftwire: failed to discard snapshot: %w", err)
		}
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Term: term, Success: true}}, true, nil
	}
	responses := make(chan raft.RPCResponse, 1)
	response, err = d.deliverToRaft(ctx, until, raft.RPC{Command: request, Reader: data, RespChan: responses}, responses)
	if r, ok := response.Response.(*raft.InstallSnapshotResponse); ok && err == nil && r.Success {
		d.log.configTracker.latestIndex.Store(0) // Raft now uses the snapshot's configuration
		d.log.changeNotifier.notify()
		d.haltIfLastIndexIsStale(pos)
	}
	return response, false, err
}

// hasEntriesThrough reports whether the node has all entries up to the given position. This is the case if a
// snapshot includes that position or, by Raft's log matching property, if the log contains that entry.
func (d *rpcDispatcher) hasEntriesThrough(pos logPosition) bool {
	if d.snapshots.lastSnapshotPosition().index >= pos.index {
		return true
	}
	term, ok := d.log.termAt(pos.index)
	return ok && term == pos.term
}

// haltIfLastIndexIsStale halts the node if the snapshot at pos has replaced a longer log (rule U4). Raft
// still counts the deleted entries, and would reject every append that continues the snapshot.
func (d *rpcDispatcher) haltIfLastIndexIsStale(pos logPosition) {
	running := d.voteFilter.raft.Load()
	if running == nil {
		return
	}
	cachedIndex := running.LastIndex()
	if storedIndex, _ := d.log.LastIndex(); cachedIndex > max(storedIndex, pos.index) {
		d.storeGuard.haltf("%w (snapshot index %d, log index %d); no committed data was lost; restart the node to resume replication",
			ErrStaleLastIndex, pos.index, cachedIndex)
	}
}
