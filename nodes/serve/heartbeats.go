package serve

import (
	"cmp"
	"fmt"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/expiry"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/quorum"
	"lockstep/nodes/protoconv"
)

// maxHeartbeatsPerRequest limits the number of heartbeats per request, because each result is much larger than
// the heartbeat itself.
const maxHeartbeatsPerRequest = 1024

// maxPendingHeartbeatBatches is the number of pending requests at which the node stops reading from
// a heartbeat stream.
const maxPendingHeartbeatBatches = 64

// bytesPerHeartbeat is an upper bound on a heartbeat's encoded size. It is used to convert a frame's
// length into quota usage, so that clients are also charged for padding.
const bytesPerHeartbeat = 20

const heartbeatSendBufferBytes = 1 << 20

func checkHeartbeats(f *lockstepv1.ClientFrame) error {
	if n := len(f.GetSendHeartbeats().GetHeartbeats()); n > maxHeartbeatsPerRequest {
		return fmt.Errorf("too many heartbeats in one request: %d (max %d)", n, maxHeartbeatsPerRequest)
	}
	return nil
}

// isPing reports whether the request only checks that this node is alive.
func (req *request) isPing() bool {
	return req.spec.costClass == costHeartbeat && len(req.frame.GetSendHeartbeats().GetHeartbeats()) == 0
}

func handleHeartbeats(req *request) {
	if req.isPing() {
		req.reply(heartbeatReplyFrame(&lockstepv1.HeartbeatReply{}))
		return
	}
	if !req.acquireReadSlot() {
		req.OnFailure(quorum.ErrQueueFull)
		return
	}
	all := req.frame.GetSendHeartbeats().GetHeartbeats()
	req.frame = nil // drop the frame, since it no longer counts toward the memory limit
	b := &heartbeatBatch{request: req, results: make([]*lockstepv1.HeartbeatResult, len(all)), pendingCount: len(all)}
	ids := make([]engine.SessionID, 0, len(all))
	done := make([]leadership.HeartbeatCallback, 0, len(all))
	for i, h := range all {
		id := engine.SessionID(h.GetSession())
		result := &lockstepv1.HeartbeatResult{Session: h.GetSession()}
		b.results[i] = result
		if !req.conn.isSessionBound(req.leadership, id) {
			result.State = lockstepv1.HeartbeatResult_STATE_NOT_BOUND
			b.completeHeartbeat(nil)
			continue
		}
		ids = append(ids, id)
		done = append(done, func(state expiry.SessionState, err error) { b.recordResult(result, state, err) })
	}
	req.leadership.HandleHeartbeats(ids, done)
}

func heartbeatReplyFrame(reply *lockstepv1.HeartbeatReply) *lockstepv1.NodeFrame {
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_HeartbeatReply{HeartbeatReply: reply}}
}

type heartbeatBatch struct {
	*request
	results []*lockstepv1.HeartbeatResult

	mu           sync.Mutex
	pendingCount int
	firstErr     error
}

// recordResult fills in the result for one session. It reads the session's state now, after the
// heartbeat took effect.
func (b *heartbeatBatch) recordResult(result *lockstepv1.HeartbeatResult, state expiry.SessionState, err error) {
	switch {
	case err == nil && state == expiry.StateHealthy:
		b.fillSessionState(result)
	case err == nil && state == expiry.StateUnknown:
		result.State = lockstepv1.HeartbeatResult_STATE_GONE
	default:
		result.State = lockstepv1.HeartbeatResult_STATE_UNDECIDED
	}
	b.completeHeartbeat(err)
}

func (b *heartbeatBatch) fillSessionState(result *lockstepv1.HeartbeatResult) {
	b.server.replica.WithReadLock(func(e *engine.Engine) {
		s, ok := e.Session(engine.SessionID(result.GetSession()))
		if !ok || s.State == engine.SessionExpired {
			result.State = lockstepv1.HeartbeatResult_STATE_GONE
			return
		}
		result.State = lockstepv1.HeartbeatResult_STATE_ALIVE
		result.TtlNs, result.GraceNs = int64(s.TTL), int64(s.Grace)
		result.LastGrantChange = protoconv.Position(s.LastGrantChange)
	})
}

func (b *heartbeatBatch) completeHeartbeat(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.firstErr = cmp.Or(b.firstErr, err)
	b.pendingCount--
	if b.pendingCount > 0 {
		return
	}
	if b.firstErr != nil {
		b.OnFailure(b.firstErr)
	} else {
		b.reply(heartbeatReplyFrame(&lockstepv1.HeartbeatReply{Results: b.results, Direct: !b.conn.isRelayed}))
	}
	<-b.pendingReadSem
}
