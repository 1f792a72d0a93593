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
	cfg    Config
	peers  Peers
	clock  clockwork.Clock
	logger *slog.Logger
	// acknowledged is the optional Deps.Acknowledged callback.
	acknowledged func(node string, term, index uint64)
	dispatcher   *dispatcher
	pool         pool
	heartbeats   heartbeatSchedule
	appendLimits appendLimits
	// onHeartbeat is called before each heartbeat is sent.
	onHeartbeat func(term uint64)
	// transferring counts in-progress Raft.Transfer calls. Pipelines do not go idle while it is nonzero.
	transferring atomic.Int64
	// resigned is the last term for which Raft.Resign was called, or 0.
	resigned atomic.Uint64
	// life is canceled by Close.
	life context.Context
	end  context.CancelFunc

	counts struct{ installs, drained, garbage atomic.Uint64 }
}

func newTransport(cfg Config, deps Deps, g *dispatcher) *Transport {
	t := &Transport{
		cfg: cfg, peers: deps.Peers, clock: deps.Clocks.Mono, logger: deps.Logger,
		acknowledged: deps.Acknowledged, dispatcher: g,
	}
	t.life, t.end = context.WithCancel(context.Background())
	t.heartbeats = heartbeatSchedule{origin: t.clock.Now(), due: map[string]time.Time{}}
	t.appendLimits = appendLimits{halvings: map[string]int{}}
	t.pool = pool{t: t, idle: map[route][]*callStream{}, busy: map[*callStream]struct{}{}}
	deps.Peers.Handle(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, t.handler(t.serveRaft))
	deps.Peers.Handle(lockstepv1.Hello_KIND_PEER, transport.PurposeBulk, t.handler(t.serveBulk))
	return t
}

// Consumer returns the channel that delivers incoming requests to Raft.
func (t *Transport) Consumer() <-chan raft.RPC { return t.dispatcher.consumer }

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
	t.fillAppend(string(id), request)
	t.trimAppend(string(id), request)
	if t.hasLeft(request.Term) {
		return errLeftTerm
	}
	encode := func(dst []byte) []byte { return encodeAppend(dst, request) }
	if isHeartbeat(request) {
		t.awaitBeat(string(id))
		t.onHeartbeat(request.Term)
		err := t.pool.call(call{string(id), classHeartbeat, t.cfg.CallTimeout}, encode, response)
		if err == nil && response.Term > request.Term {
			t.dispatcher.log.changed.notify() // wake the pipeline, since Raft ignores the term in heartbeat responses
		}
		return err
	}
	ctx, cancel := t.within(connectWait)
	defer cancel()
	if err := t.peers.Await(ctx, string(id)); err != nil {
		return fmt.Errorf("raftwire: %w", err)
	}
	began := t.clock.Now()
	err := t.pool.call(call{string(id), classAppend, t.cfg.AppendTimeout}, encode, response)
	if err != nil {
		t.appendLimits.recordFailure(string(id), request)
		return err
	}
	t.appendLimits.recordResponse(string(id), t.clock.Since(began), t.cfg.AppendTimeout)
	t.stored(string(id), request, response)
	return nil
}

// stored must be called with every append response before it reaches Raft. It waits for the local copy
// of the entries to be synced (rule E1) and calls Deps.Acknowledged.
func (t *Transport) stored(node string, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) {
	if n := len(request.Entries); n > 0 && response.Success {
		t.dispatcher.log.syncBeforeCommit(request.Entries[n-1].Index)
	}
	if t.acknowledged != nil && response.Success {
		t.acknowledged(node, request.Term, min(request.PrevLogEntry+uint64(len(request.Entries)), request.LeaderCommitIndex))
	}
}

func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry == 0 && r.LeaderCommitIndex == 0
}

// RequestVote asks a node for its vote.
func (t *Transport) RequestVote(
	id raft.ServerID, _ raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	if answer, abstains := t.dispatcher.abstains(request).(*raft.RequestVoteResponse); abstains {
		*response = *answer
		return nil
	}
	return t.pool.call(call{string(id), classControl, t.cfg.CallTimeout},
		func(dst []byte) []byte { return encodeVote(dst, request) }, response)
}

// RequestPreVote asks a node whether it would grant its vote.
func (t *Transport) RequestPreVote(
	id raft.ServerID, _ raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	if answer, abstains := t.dispatcher.abstains(request).(*raft.RequestPreVoteResponse); abstains {
		*response = *answer
		return nil
	}
	defer t.dispatcher.election.trackPreVote(string(id), request)()
	err := t.pool.call(call{string(id), classControl, t.cfg.CallTimeout},
		func(dst []byte) []byte { return encodePreVote(dst, request) }, response)
	if err == nil && response.Granted {
		t.dispatcher.election.pauseForOwnVote()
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
	return t.pool.call(call{string(id), classControl, t.cfg.CallTimeout},
		func(dst []byte) []byte { return encodeTimeoutNow(dst, request) }, response)
}

// InstallSnapshot sends a snapshot and waits until the node has restored it.
func (t *Transport) InstallSnapshot(
	id raft.ServerID, _ raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if t.hasLeft(request.Term) {
		return errLeftTerm
	}
	out, err := t.open(string(id), transport.PurposeBulk, t.cfg.CallTimeout)
	if err != nil {
		return err
	}
	defer out.Stream.Reset()
	stop := context.AfterFunc(t.life, out.Stream.Reset)
	defer stop()
	if err := t.sendSnapshot(out, request, data); err != nil {
		return fmt.Errorf("raftwire: failed to send snapshot to %s: %w", id, err)
	}
	frame, err := read(out, t.after(t.cfg.RestoreTimeout))
	if err != nil {
		return fmt.Errorf("raftwire: failed to send snapshot to %s: %w", id, err)
	}
	return t.decode(frame, string(id), response)
}

func (t *Transport) sendSnapshot(out *peers.Outbound, request *raft.InstallSnapshotRequest, data io.Reader) error {
	frame := endFrame(encodeInstall(beginFrame(nil), request))
	for last := false; ; {
		if err := write(out.Stream, frame, t.after(t.cfg.ChunkTimeout)); err != nil || last {
			return err
		}
		frame = append(beginFrame(frame[:0]), make([]byte, chunkSize)...)
		n, err := io.ReadFull(data, frame[transport.FrameHeader:])
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		frame = endFrame(frame[:transport.FrameHeader+n])
		last = n == 0
	}
}

// Close aborts all streams and calls and stops accepting requests.
func (t *Transport) Close() error {
	t.end()
	t.pool.close()
	return nil
}

func (t *Transport) open(node string, purpose transport.Purpose, timeout time.Duration) (*peers.Outbound, error) {
	ctx, cancel := t.within(timeout)
	defer cancel()
	out, err := t.peers.Open(ctx, node, lockstepv1.Hello_KIND_PEER, purpose, nil)
	if err != nil {
		return nil, fmt.Errorf("raftwire: %w", err)
	}
	return out, nil
}

// beginFrame reserves space for a frame's length in an empty slice.
func beginFrame(dst []byte) []byte { return append(dst, 0, 0, 0, 0) }

// endFrame fills in the length of a frame that beginFrame started.
func endFrame(frame []byte) []byte {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-transport.FrameHeader))
	return frame
}
