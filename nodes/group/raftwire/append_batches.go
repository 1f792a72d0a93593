package raftwire

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// Raft spends a sync on every append, and a lagging follower also spends a round trip. This file makes
// appends larger, so that a slow or distant follower keeps up with any rate of small entries (rule U19).

// queuedRequest is a request that has been read from a stream but not passed to Raft yet.
type queuedRequest struct {
	request         any
	hasPaddingFrame bool
	// frameCount and byteCount describe the frames that were merged into the request. Each frame needs a response.
	frameCount, byteCount int
}

// mergeAppend adds next to q if both are appends from the same term and next continues q. The leader
// could have sent the result itself, and the response to it is accurate for both.
func (q *queuedRequest) mergeAppend(next queuedRequest) (isMerged bool) {
	a, isAppend := q.request.(*raft.AppendEntriesRequest)
	b, isNextAppend := next.request.(*raft.AppendEntriesRequest)
	if !isAppend || !isNextAppend || q.hasPaddingFrame || next.hasPaddingFrame || isHeartbeat(a) || q.byteCount >= maxMergedAppendBytes {
		return false
	}
	end := logPosition{a.PrevLogEntry, a.PrevLogTerm}
	if n := len(a.Entries); n > 0 {
		end = logPosition{a.Entries[n-1].Index, a.Entries[n-1].Term}
	}
	if b.Term != a.Term || end != (logPosition{b.PrevLogEntry, b.PrevLogTerm}) {
		return false
	}
	testprobe.Reached(testprobe.RaftAppendsMerged)
	a.Entries = append(a.Entries, b.Entries...)
	a.LeaderCommitIndex = max(a.LeaderCommitIndex, b.LeaderCommitIndex)
	q.frameCount += next.frameCount
	q.byteCount += next.byteCount
	return true
}

// enqueueRequest sends next to queue, which must have a capacity of one and no other sender. It merges
// next into the request that is already waiting there, or else blocks until that one has been taken.
func enqueueRequest(ctx context.Context, queue chan queuedRequest, next queuedRequest) error {
	select {
	case waiting := <-queue:
		isMerged := waiting.mergeAppend(next)
		queue <- waiting
		if isMerged {
			return nil
		}
	default:
	}
	select {
	case queue <- next:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// addEntriesToAppend adds entries to a request that Raft has cut off at libraryMaxAppendEntries. Raft takes the
// follower's progress from the request after the call, so it counts the added entries too. The caller
// must check isLeaderTermOver afterward (rule U17).
func (t *Transport) addEntriesToAppend(node string, request *raft.AppendEntriesRequest) {
	running := t.dispatcher.voteFilter.raft.Load()
	if running == nil || len(request.Entries) < libraryMaxAppendEntries {
		return
	}
	bytes, maxBytes := payloadBytes(request.Entries...), t.appendSizeLimiter.maxBytes(node)
	last := min(running.LastIndex(), request.PrevLogEntry+uint64(t.cfg.MaxAppendEntries))
	for index := request.PrevLogEntry + uint64(len(request.Entries)) + 1; index <= last && bytes < maxBytes; index++ {
		e := new(raft.Log)
		if t.dispatcher.log.GetLog(index, e) != nil {
			return
		}
		request.Entries = append(request.Entries, e)
		bytes += payloadBytes(e)
	}
}

// trimAppendToLimit removes the entries that exceed the reduced limit of a slow link, but never the first one.
// Raft sends the rest with its next request.
func (t *Transport) trimAppendToLimit(node string, request *raft.AppendEntriesRequest) {
	maxBytes := t.appendSizeLimiter.maxBytes(node)
	if maxBytes == targetAppendBytes {
		return
	}
	count, bytes := 0, 0
	for count < len(request.Entries) && bytes < maxBytes {
		bytes += payloadBytes(request.Entries[count])
		count++
	}
	request.Entries = request.Entries[:count]
}

func payloadBytes(entries ...*raft.Log) (bytes int) {
	for _, e := range entries {
		bytes += len(e.Data) + len(e.Extensions)
	}
	return bytes
}

// appendSizeLimiter keeps appends small enough for each follower's link to deliver them within AppendTimeout.
// As in TCP slow start, the limit drops after a failure and doubles after each prompt response.
type appendSizeLimiter struct {
	mu sync.Mutex
	// limitHalvingsByNode is how often targetAppendBytes has been halved, for each follower with a reduced limit.
	limitHalvingsByNode map[string]int
}

func (l *appendSizeLimiter) maxBytes(node string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return targetAppendBytes >> l.limitHalvingsByNode[node]
}

// recordFailure sets the smallest limit, unless the request was too small for its size to be the cause.
func (l *appendSizeLimiter) recordFailure(node string, request *raft.AppendEntriesRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if payloadBytes(request.Entries...) > targetAppendBytes>>maxAppendSizeHalvings {
		l.limitHalvingsByNode[node] = maxAppendSizeHalvings
	}
}

// recordResponse doubles a reduced limit if the response took less than a quarter of the timeout.
func (l *appendSizeLimiter) recordResponse(node string, took, timeout time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case took >= timeout/4:
	case l.limitHalvingsByNode[node] > 1:
		l.limitHalvingsByNode[node]--
	default:
		delete(l.limitHalvingsByNode, node)
	}
}

// skipConflictingEntries makes the leader go back further after this node has rejected an append. Raft goes
// back one entry per round trip, and a former leader may have many uncommitted entries. Entries that
// the node already has are ignored when they arrive again.
func (d *rpcDispatcher) skipConflictingEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) {
	running := d.voteFilter.raft.Load()
	if running == nil || response.Success || response.LastLog < request.PrevLogEntry {
		return
	}
	committed := max(running.CommitIndex(), d.snapshots.lastSnapshotPosition().index)
	response.LastLog = min(response.LastLog, max(committed, request.PrevLogEntry-min(request.PrevLogEntry, entriesSkippedOnConflict)))
}
