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

// maxHeartbeats limits the number of heartbeats per request, because each result is much larger than
// the heartbeat itself.
const maxHeartbeats = 1024

// maxHeartbeatBatches is the number of pending requests at which the node stops reading from a heartbeat stream.
const maxHeartbeatBatches = 64

// bytesPerHeartbeat is an upper bound on a heartbeat's encoded size. It is used to convert a frame's
// length into quota usage, so that clients are also charged for padding.
const bytesPerHeartbeat = 20

// heartbeatBytes is the send buffer size for a heartbeat stream.
const heartbeatBytes = 1 << 20

func checkHeartbeats(f *lockstepv1.ClientFrame) error {
	if n := len(f.GetSendHeartbeats().GetHeartbeats()); n > maxHeartbeats {
		return fmt.Errorf("too many heartbeats in one request: %d (max %d)", n, maxHeartbeats)
	}
	return nil
}

// isPing reports whether the request only checks that this node is alive.
func (q *request) isPing() bool {
	return q.row.cost == heartbeatQuota && len(q.frame.GetSendHeartbeats().GetHeartbeats()) == 0
}

// heartbeats processes a batch of heartbeats and replies once all of them have a result.
func heartbeats(q *request) {
	if q.isPing() {
		q.reply(heartbeatReply(&lockstepv1.HeartbeatReply{}))
		return
	}
	if !q.acquireReadSlot() {
		q.Failed(quorum.ErrFull)
		return
	}
	all := q.frame.GetSendHeartbeats().GetHeartbeats()
	q.frame = nil // drop the frame, since it no longer counts toward the memory limit
	b := &heartbeatBatch{request: q, results: make([]*lockstepv1.HeartbeatResult, len(all)), undecided: len(all)}
	ids := make([]engine.SessionID, 0, len(all))
	done := make([]leadership.HeartbeatDone, 0, len(all))
	for i, h := range all {
		id := engine.SessionID(h.GetSession())
		result := &lockstepv1.HeartbeatResult{Session: h.GetSession()}
		b.results[i] = result
		if !q.conn.isBound(q.leadership, id) {
			result.State = lockstepv1.HeartbeatResult_STATE_NOT_BOUND
			b.finishOne(nil)
			continue
		}
		ids = append(ids, id)
		done = append(done, func(state expiry.State, err error) { b.decided(result, state, err) })
	}
	q.leadership.Heartbeat(ids, done)
}

func heartbeatReply(reply *lockstepv1.HeartbeatReply) *lockstepv1.NodeFrame {
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_HeartbeatReply{HeartbeatReply: reply}}
}

// heartbeatBatch collects the results of the heartbeats in one request.
type heartbeatBatch struct {
	*request
	results []*lockstepv1.HeartbeatResult

	mu sync.Mutex
	// undecided counts the pending heartbeats. err is the first error.
	undecided int
	err       error
}

// decided fills in the result for one session. It reads the session's state now, after the
// heartbeat took effect.
func (b *heartbeatBatch) decided(result *lockstepv1.HeartbeatResult, state expiry.State, err error) {
	switch {
	case err == nil && state == expiry.Fine:
		b.describe(result)
	case err == nil && state == expiry.Unknown:
		result.State = lockstepv1.HeartbeatResult_STATE_GONE
	default:
		result.State = lockstepv1.HeartbeatResult_STATE_UNDECIDED
	}
	b.finishOne(err)
}

func (b *heartbeatBatch) describe(result *lockstepv1.HeartbeatResult) {
	b.server.replica.Read(func(e *engine.Engine) {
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

func (b *heartbeatBatch) finishOne(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = cmp.Or(b.err, err)
	b.undecided--
	if b.undecided > 0 {
		return
	}
	if b.err != nil {
		b.Failed(b.err)
	} else {
		b.reply(heartbeatReply(&lockstepv1.HeartbeatReply{Results: b.results, Direct: !b.conn.relay}))
	}
	<-b.reads
}
