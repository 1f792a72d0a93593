package serve

import (
	"cmp"
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/probe"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/wire"
	"lockstep/transport"
)

// request is one request of a caller, from its arrival to its answer.
type request struct {
	*Caller
	// ctx ends when the caller no longer needs the answer.
	ctx context.Context
	id  uint64
	row *row
	// frame has length bytes on the wire. It is nil once a command is admitted, because nobody is charged for it then.
	frame  *lockstepv1.ClientFrame
	length int
	// command is nil if the request changes nothing in the log.
	command engine.Command
	// session is the session that the request acts for, if its row is ownSession or its command has a header. Incarnation 0
	// stands for any.
	session     engine.SessionID
	incarnation uint32
	// path is the path that a read asks about, or "" if it names none.
	path string
	// stale is how old the answer may be, in nanoseconds. -1 is any age, and nil demands a linearizable answer.
	stale *int64
	// age is how old this node's state is at most, or -1 if that is unknown. It is set if stale is.
	age time.Duration
	// leadership is nil unless this node answers as the leader.
	leadership *leadership.Leadership
	// view is set while a request whose row is asRequested is answered.
	view *view
	// expected is set if the answer may be sent in the order of the request's session; see expect.
	expected bool
	// polls is that of a ChangeKeys, which the log does not have.
	polls bool
}

// submit is the common entry for streams and for Handle: it processes f as its row prescribes. It returns once the request is
// answered or has its place among the caller's requests, and the answer goes to the caller's outlet. payload is the encoding of f.
// submit retains f unless it is a command, and never retains payload. Only one goroutine at a time may call submit.
func (c *Caller) submit(ctx context.Context, f *lockstepv1.ClientFrame, payload []byte) {
	q := &request{Caller: c, ctx: ctx, id: f.GetId(), row: rowOf(f), frame: f, length: len(payload)}
	now := c.server.clocks.Mono.Now()
	if q.row.cost != beats {
		c.countRequest(now)
	}
	if q.examine() && q.route(payload) && !q.endIfRevoked() && q.admit(now) {
		q.start()
	}
	c.rest(ctx)
}

// countRequest adds a request to the statistics.
func (c *Caller) countRequest(now time.Time) {
	c.conn.count(0, now)
	if !c.conn.relay {
		c.server.requests.Add(1)
	}
}

// examine refuses a request that exceeds the quota or is malformed. The node that gets it does this, and the leader again.
func (q *request) examine() (fine bool) {
	defer q.survive()
	wrong := q.parse()
	if refused := q.hasty(); refused != nil { // invalid requests count, too
		q.fail(refused)
		q.pause = pauseAfterRefusal
		return false
	}
	if wrong != "" {
		q.fail(invalid("%s", wrong))
	}
	return wrong == ""
}

// parse takes from the frame what the columns of its row refer to. It returns what is wrong with the request, or "".
func (q *request) parse() (wrong string) {
	switch {
	case q.id == 0:
		return "a request has id 0, which is for pushes"
	case q.purpose == transport.PurposeHeartbeat && q.row.cost != beats:
		return "a heartbeat stream takes only heartbeats: send other requests on an ops stream"
	}
	if q.row.fresh == inLog {
		q.command = q.translate()
		if header := engine.RequestOf(q.command); header != nil {
			q.session, q.incarnation = header.Session, header.Incarnation
		}
	} else if q.row.who == ownSession {
		id := bodyOf(q.frame).Interface().(interface{ GetSession() uint64 }).GetSession()
		q.session, wrong = engine.SessionID(id), checkSession(id)
	}
	if q.row.path != "" {
		wrong = cmp.Or(wrong, q.parsePath())
	}
	if q.row.check != nil {
		wrong = cmp.Or(wrong, q.row.check(q.frame))
	}
	if q.row.fresh == asRequested {
		wrong = cmp.Or(wrong, q.parseConsistency())
	}
	return wrong
}

func (q *request) parsePath() (wrong string) {
	body := bodyOf(q.frame)
	q.path = body.Get(body.Descriptor().Fields().ByName(q.row.path)).String()
	if q.row.path == "prefix" {
		q.path = cmp.Or(q.path, "/")
	}
	if q.row.who == readsBelow || q.row.who == readsHistory {
		return checkPrefix(q.path)
	}
	return checkPath(q.path)
}

// listing is the message of a request whose row is asRequested.
type listing interface {
	GetConsistency() *lockstepv1.Consistency
}

func (q *request) parseConsistency() (wrong string) {
	c := bodyOf(q.frame).Interface().(listing).GetConsistency()
	if c.GetStaleNs() < -1 {
		return "the staleness is negative: write -1 for any"
	}
	if c != nil {
		q.stale = c.StaleNs
	}
	return ""
}

// route reports whether this node answers the request. Otherwise it relays the request to the leader.
func (q *request) route(payload []byte) (here bool) {
	if q.row.fresh == quorumProbed || q.row.fresh == rightsKnown || q.stale != nil || q.pings() {
		return true
	}
	q.leadership = q.server.tracker.Current()
	if q.leadership == nil && q.row.fresh != byLeaderAtOnce {
		q.leadership = q.server.leading(q.ctx)
	}
	switch {
	case q.leadership == nil && q.unlead != nil:
		// Its sessions get their events from this node. Those of another leader must not mix with them.
		q.Failed(leadership.ErrOver)
		return false
	case q.leadership == nil:
		if p := q.forward(q.ctx, payload); p != nil {
			q.fail(p)
		}
		return false
	case q.relay != nil:
		q.relay.close() // also ends this caller: sessions bound at another leader receive no events here
		return false
	}
	q.lead(q.leadership)
	return true
}

// admit refuses a request that its caller may not make, or whose command is invalid in every state.
func (q *request) admit(arrived time.Time) (fine bool) {
	defer q.survive()
	if refused := q.barred(); refused != nil {
		q.refuse(refused)
		return false
	}
	if q.row.who == ownSession || q.command != nil && engine.RequestOf(q.command) != nil {
		if !q.conn.maySpeak(q.leadership, q.session, q.incarnation) {
			probe.Reached(probe.ServeNotBound)
			q.fail(notBound(uint64(q.session)))
			return false
		}
		q.conn.count(q.session, arrived)
	}
	if q.command != nil {
		q.frame = nil
		if refused := engine.Check(q.command, q.server.limits); refused != nil {
			q.refuse(refused)
			return false
		}
	}
	return true
}

// start begins with the answer. Commands need no goroutine, and keep their order.
func (q *request) start() {
	if q.row.fresh == inLog || q.row.fresh == byLeader || q.row.fresh == byLeaderAtOnce {
		q.row.answer(q)
		return
	}
	q.beside(q.read)
}

// reply sends the answer.
func (q *request) reply(answer *lockstepv1.NodeFrame) {
	answer.Id = q.id
	q.send(answer)
}

// refuse sends a refusal, without what the principal may not read. It records attempts at what is not allowed.
func (q *request) refuse(refused *engine.Refused) {
	q.noteIfForbidden(refused)
	q.reply(wire.Answer(q.shown(refused)))
}

// fail says that the request was not executed, or that its outcome is unknown.
func (q *request) fail(p *lockstepv1.Problem) { q.problem(q.id, p) }
