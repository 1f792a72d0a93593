package raftwire

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// Raft discovers these interfaces by type assertion, and silently behaves differently without them
// (rule U11).
var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// Transport carries Raft's requests over streams between nodes. Raft identifies nodes only by ID:
// it uses the ID as the node's address.
type Transport struct {
	cfg               Config
	peers             Peers
	clock             clockwork.Clock
	logger            *slog.Logger
	onAppendAcked     func(node string, term, index uint64)
	dispatcher        *rpcDispatcher
	streamPool        streamPool
	heartbeatSchedule heartbeatSchedule
	appendSizeLimiter appendSizeLimiter
	retention         catchUpRetention
	onHeartbeat       func(term uint64)
	// activeLeaderTransfers counts in-progress Raft.TransferLeadership calls. Pipelines do not go
	// idle while it is nonzero.
	activeLeaderTransfers atomic.Int64
	// resignedTerm is the last term for which Raft.Resign was called, or 0.
	resignedTerm atomic.Uint64
	ctx          context.Context
	cancel       context.CancelFunc

	counters struct{ snapshotsReceived, snapshotsDiscarded, malformedStreams atomic.Uint64 }
}

func newTransport(cfg Config, deps Deps, g *rpcDispatcher) *Transport {
	t := &Transport{
		cfg: cfg, peers: deps.Peers, clock: deps.Clocks.Mono, logger: deps.Logger,
		onAppendAcked: deps.OnAppendAcked, dispatcher: g,
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.heartbeatSchedule = heartbeatSchedule{startTime: t.clock.Now(), nextTimeByNode: map[string]time.Time{}}
	t.appendSizeLimiter = appendSizeLimiter{limitHalvingsByNode: map[string]int{}}
	t.streamPool = streamPool{transport: t, idleStreams: map[streamPoolKey][]*rpcStream{}, busyStreams: map[*rpcStream]struct{}{}}
	deps.Peers.RegisterHandler(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, t.newStreamHandler(t.serveRaftStream))
	deps.Peers.RegisterHandler(lockstepv1.Hello_KIND_PEER, transport.PurposeBulk, t.newStreamHandler(t.serveSnapshotStream))
	return t
}

// Consumer returns the channel that delivers incoming requests to Raft.
func (t *Transport) Consumer() <-chan raft.RPC { return t.dispatcher.consumerCh }

// LocalAddr returns this node's ID.
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.cfg.Node) }

// EncodePeer returns the node's ID.
func (t *Transport) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

// DecodePeer reverses EncodePeer.
func (t *Transport) DecodePeer(node []byte) raft.ServerAddress { return raft.ServerAddress(node) }

// SetHeartbeatHandler deliberately does nothing. The handler would change Raft's term and state
// concurrently with its main loop (rule U1). Heartbeats arrive at Consumer instead.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntries sends a request and waits for the response. Heartbeats use separate streams, so
// that they do not wait behind large appends.
func (t *Transport) AppendEntries(
	id raft.ServerID, _ raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	t.addEntriesToAppend(string(id), request)
	t.trimAppendToLimit(string(id), request)
	if t.isLeaderTermOver(request.Term) {
		return errStaleTerm
	}
	encode := func(dst []byte) []byte { return encodeAppend(dst, request) }
	if isHeartbeat(request) {
		t.awaitHeartbeatDue(string(id))
		t.onHeartbeat(request.Term)
		err := t.streamPool.call(rpcSpec{string(id), streamClassHeartbeat, t.cfg.CallTimeout}, encode, response)
		if err == nil && response.Term > request.Term {
			t.dispatcher.log.changeNotifier.notify() // wake the pipeline, since Raft ignores the term in heartbeat responses
		}
		return err
	}
	ctx, cancel := t.contextWithTimeout(reconnectTimeout)
	defer cancel()
	if err := t.peers.AwaitConnected(ctx, string(id)); err != nil {
		return fmt.Errorf("raftwire: %w", err)
	}
	began := t.clock.Now()
	err := t.streamPool.call(rpcSpec{string(id), streamClassAppend, t.cfg.AppendTimeout}, encode, response)
	if err != nil {
		t.appendSizeLimiter.recordFailure(string(id), request)
		return err
	}
	t.appendSizeLimiter.recordResponse(string(id), t.clock.Since(began), t.cfg.AppendTimeout)
	t.handleAppendResponse(string(id), request, response)
	return nil
}

// handleAppendResponse must be called with every append response before it reaches Raft. It waits
// for the local copy of the entries to be synced (rule E1) and calls Deps.OnAppendAcked.
func (t *Transport) handleAppendResponse(node string, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) {
	if n := len(request.Entries); n > 0 && response.Success {
		t.dispatcher.log.syncBeforeCommit(request.Entries[n-1].Index)
		t.retention.recordAck(node, request.Entries[n-1].Index)
	}
	if t.onAppendAcked != nil && response.Success {
		t.onAppendAcked(node, request.Term, min(request.PrevLogEntry+uint64(len(request.Entries)), request.LeaderCommitIndex))
	}
}

func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry == 0 && r.LeaderCommitIndex == 0
}

// RequestVote asks a node for its vote.
func (t *Transport) RequestVote(
	id raft.ServerID, _ raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	if rejection, abstains := t.dispatcher.rejectIfAbstaining(request).(*raft.RequestVoteResponse); abstains {
		*response = *rejection
		return nil
	}
	return t.streamPool.call(rpcSpec{string(id), streamClassControl, t.cfg.CallTimeout},
		func(dst []byte) []byte { return encodeVote(dst, request) }, response)
}

// RequestPreVote asks a node whether it would grant its vote.
func (t *Transport) RequestPreVote(
	id raft.ServerID, _ raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	if rejection, abstains := t.dispatcher.rejectIfAbstaining(request).(*raft.RequestPreVoteResponse); abstains {
		*response = *rejection
		return nil
	}
	defer t.dispatcher.electionTimer.trackPreVote(string(id), request)()
	err := t.streamPool.call(rpcSpec{string(id), streamClassControl, t.cfg.CallTimeout},
		func(dst []byte) []byte { return encodePreVote(dst, request) }, response)
	if err == nil && response.Granted {
		t.dispatcher.electionTimer.pauseForOwnVote()
	}
	// Raft searches the error text for certain words and treats a match as a granted pre-vote. Text
	// from another node must therefore not reach Raft.
	if remote := (*remoteError)(nil); errors.As(err, &remote) {
		t.logger.Warn("pre-vote request failed", "peer", string(id), "error", err)
		return errors.New("raftwire: peer returned an error")
	}
	return err
}

// TimeoutNow asks a node to start an election immediately.
func (t *Transport) TimeoutNow(
	id raft.ServerID, _ raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse,
) error {
	return t.streamPool.call(rpcSpec{string(id), streamClassControl, t.cfg.CallTimeout},
		func(dst []byte) []byte { return encodeTimeoutNow(dst, request) }, response)
}

// InstallSnapshot sends a snapshot and waits until the node has restored it.
func (t *Transport) InstallSnapshot(
	id raft.ServerID, _ raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if t.isLeaderTermOver(request.Term) {
		return errStaleTerm
	}
	t.retention.beginCatchUp(string(id), request.Term, request.LastLogIndex, uint64(request.Size), t.dispatcher.log.bytesWritten.Load())
	defer func() {
		if !response.Success {
			t.retention.abortCatchUp(string(id), request.Term)
		}
	}()
	out, err := t.openStream(string(id), transport.PurposeBulk, t.cfg.CallTimeout)
	if err != nil {
		return err
	}
	defer out.Stream.Reset()
	stop := context.AfterFunc(t.ctx, out.Stream.Reset)
	defer stop()
	if err := t.sendSnapshot(out, request, data); err != nil {
		return fmt.Errorf("raftwire: failed to send snapshot to %s: %w", id, err)
	}
	frame, err := readFrame(out, t.deadlineAfter(t.cfg.RestoreTimeout))
	if err != nil {
		return fmt.Errorf("raftwire: failed to send snapshot to %s: %w", id, err)
	}
	return t.decodeResponse(frame, string(id), response)
}

func (t *Transport) sendSnapshot(out *peers.OutboundStream, request *raft.InstallSnapshotRequest, data io.Reader) error {
	frame := endFrame(encodeInstallSnapshot(beginFrame(nil), request))
	for last := false; ; {
		if err := writeFrame(out.Stream, frame, t.deadlineAfter(t.cfg.SnapshotChunkTimeout)); err != nil || last {
			return err
		}
		frame = append(beginFrame(frame[:0]), make([]byte, snapshotChunkBytes)...)
		n, err := io.ReadFull(data, frame[transport.FrameHeaderSize:])
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		frame = endFrame(frame[:transport.FrameHeaderSize+n])
		last = n == 0
	}
}

// Close aborts all streams and calls and stops accepting requests.
func (t *Transport) Close() error {
	t.cancel()
	t.streamPool.close()
	return nil
}

func (t *Transport) openStream(node string, purpose transport.StreamPurpose, timeout time.Duration) (*peers.OutboundStream, error) {
	ctx, cancel := t.contextWithTimeout(timeout)
	defer cancel()
	out, err := t.peers.OpenStream(ctx, node, lockstepv1.Hello_KIND_PEER, purpose, nil)
	if err != nil {
		return nil, fmt.Errorf("raftwire: %w", err)
	}
	return out, nil
}

// beginFrame reserves space for a frame's length in an empty slice.
func beginFrame(dst []byte) []byte { return append(dst, 0, 0, 0, 0) }

// endFrame fills in the length of a frame that beginFrame started.
func endFrame(frame []byte) []byte {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-transport.FrameHeaderSize))
	return frame
}
