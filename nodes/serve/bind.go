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
func bindSession(q *request) {
	if err := q.conn.usageAccount.CheckCapacity(fairshare.ResourceSessionBindings); err != nil {
		q.fail(resourceExhaustedProblem(err))
		return
	}
	if q.tryBindSession() == nil {
		return
	}
	q.runAsync(func() {
		if err := q.awaitReadIndex(); err != nil {
			q.OnFailure(err)
			return
		}
		if rejected := q.tryBindSession(); rejected != nil {
			testprobe.Reached(testprobe.ServeBindSessionRejected)
			q.reject(rejected)
		}
	})
}

// tryBindSession binds the session and replies, or returns a rejection.
func (re *request) tryBindSession() (rejected *engine.Rejected) {
	b := re.frame.GetBindSession()
	re.server.replica.WithLock(func(e *engine.Engine) {
		info, found := e.Session(engine.SessionID(b.GetSession()))
		found = found && !info.IsLease && !e.IsSessionHidden(info.Principal, re.Principal())
		rejected = re.checkMayBindSession(info, found, b)
		if rejected != nil {
			return
		}
		bound := &lockstepv1.SessionBound{
			TtlNs: int64(info.TTL), GraceNs: int64(info.Grace), Position: protoconv.Position(positionAfterEntry(e.Index())),
		}
		response := &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionBound{SessionBound: bound}}
		if b.GetWithoutEvents() {
			re.conn.bindSession(e, re.leadership, info.ID)
			re.reply(response)
			return
		}
		re.bindAndSubscribe(e, info.ID, response)
	})
	return rejected
}

func (re *request) checkMayBindSession(s engine.SessionInfo, found bool, b *lockstepv1.BindSession) *engine.Rejected {
	hash := hashSecret(b.GetSecret())
	switch {
	case !found:
		return &engine.Rejected{
			Reason: engine.ReasonSessionUnknown,
			Detail: "the session has expired or been closed; open a new one",
		}
	case s.Principal != re.Principal() || subtle.ConstantTimeCompare(hash[:], s.SecretHash[:]) != 1:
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
func (re *request) bindAndReply(opened engine.Opened) {
	re.server.replica.WithLock(func(e *engine.Engine) {
		opened.Position = positionAfterEntry(e.Index())
		re.bindAndSubscribe(e, opened.Session, protoconv.Response(&opened))
	})
}

// bindAndSubscribe attaches a session to the connection and sends the response ahead of any session events. The
// replica must be locked.
func (re *request) bindAndSubscribe(e *engine.Engine, id engine.SessionID, response *lockstepv1.NodeFrame) {
	re.conn.bindSession(e, re.leadership, id)
	if _, found := e.Session(id); found {
		re.server.sessionPusher.subscribe(id, re.Caller)
	}
	response.Id = re.id
	re.sendInOrder(response)
}

func positionAfterEntry(index uint64) engine.Position {
	return engine.Position{Index: index, Ordinal: ^uint32(0)}
}
