package serve

import (
	"crypto/sha256"
	"crypto/subtle"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/protoconv"
)

// minSecretBytes and maxSessionSecretBytes are the length limits for a session secret, in bytes.
// Shorter secrets could be guessed.
const (
	minSecretBytes        = 16
	maxSessionSecretBytes = 64
)

// hashSecret returns the hash of a secret. The log stores only the hash.
func hashSecret(secret []byte) [32]byte { return sha256.Sum256(secret) }

// bindSession attaches a session to the connection. Success is reported immediately. Before rejecting,
// the node confirms that it is still the leader and has applied all committed entries.
func bindSession(req *request) {
	if err := req.conn.usageAccount.CheckCapacity(fairshare.ResourceSessionBindings); err != nil {
		req.fail(resourceExhaustedProblem(err))
		return
	}
	if req.tryBindSession() == nil {
		return
	}
	req.runAsync(func() {
		if err := req.awaitReadIndex(); err != nil {
			req.OnFailure(err)
			return
		}
		if rejected := req.tryBindSession(); rejected != nil {
			testprobe.Reached(testprobe.ServeBindSessionRejected)
			req.reject(rejected)
		}
	})
}

// tryBindSession binds the session and replies, or returns a rejection.
func (req *request) tryBindSession() (rejected *engine.Rejected) {
	b := req.frame.GetBindSession()
	req.server.replica.WithLock(func(e *engine.Engine) {
		info, found := e.Session(engine.SessionID(b.GetSession()))
		found = found && !info.IsLease && !e.IsSessionHidden(info.Principal, req.Principal())
		rejected = req.checkMayBindSession(info, found, b)
		if rejected != nil {
			return
		}
		bound := &lockstepv1.SessionBound{
			TtlNs: int64(info.TTL), GraceNs: int64(info.Grace), Position: protoconv.Position(positionAfterEntry(e.Index())),
		}
		response := &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionBound{SessionBound: bound}}
		if b.GetWithoutEvents() {
			req.conn.bindSession(e, req.leadership, info.ID)
			req.reply(response)
			return
		}
		req.bindAndSubscribe(e, info.ID, response)
	})
	return rejected
}

func (req *request) checkMayBindSession(s engine.SessionInfo, found bool, b *lockstepv1.BindSession) *engine.Rejected {
	hash := hashSecret(b.GetSecret())
	switch {
	case !found:
		return &engine.Rejected{
			Reason: engine.ReasonSessionUnknown,
			Detail: "the session has expired or been closed; open a new one",
		}
	case s.Principal != req.Principal() || subtle.ConstantTimeCompare(hash[:], s.SecretHash[:]) != 1:
		return &engine.Rejected{Reason: engine.ReasonWrongCredential, Detail: "the secret or the principal does not match the session"}
	case s.State == engine.SessionExpired:
		return &engine.Rejected{
			Reason: engine.ReasonSessionExpired, Detail: "the session has ended, and its locks are being released; open a new one",
		}
	default:
		return nil
	}
}

// bindAndReply binds a newly opened session and sends the response. The response includes the log position from
// which events will be delivered, which may be later than the entry that opened the session.
func (req *request) bindAndReply(opened engine.Opened) {
	req.server.replica.WithLock(func(e *engine.Engine) {
		opened.Position = positionAfterEntry(e.Index())
		req.bindAndSubscribe(e, opened.Session, protoconv.Response(&opened))
	})
}

// bindAndSubscribe attaches a session to the connection and sends the response ahead of any session events. The
// replica must be locked.
func (req *request) bindAndSubscribe(e *engine.Engine, id engine.SessionID, response *lockstepv1.NodeFrame) {
	req.conn.bindSession(e, req.leadership, id)
	if _, found := e.Session(id); found {
		req.server.sessionPusher.subscribe(id, req.Caller)
	}
	response.Id = req.id
	req.sendInOrder(response)
}

func positionAfterEntry(index uint64) engine.Position {
	return engine.Position{Index: index, Ordinal: ^uint32(0)}
}
