package serve

import (
	"cmp"
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/spans"
	"lockstep/transport"
)

// request is one request of a caller, from its arrival to its response.
type request struct {
	*Caller
	// ctx ends when the caller no longer needs the response.
	ctx context.Context
	id  uint64
	row *row
	// frame is the request, and length its encoded size. frame is nil once a command is authorized, because its memory is no longer charged.
	frame  *lockstepv1.ClientFrame
	length int
	// command is nil if the request changes nothing in the log.
	command engine.Command
	// session is the session that the request acts for, if its row is ownSession or its command has a header.
	session engine.SessionID
	// path is the path that a read asks about, or "" if it names none.
	path string
	// stale is how old the response may be, in nanoseconds. -1 is any age, and nil demands a linearizable answer.
	stale *int64
	// age is how old this node's state is at most, or -1 if that is unknown. It is set if stale is.
	age time.Duration
	// leadership is nil unless this node answers as the leader.
	leadership *leadership.Leadership
	// view is set while a request whose row is asRequested is answered.
	view *view
	// searched is how long all nodes together have worked for a request whose cost is search.
	searched time.Duration
	// turn is set while a large request is answered.
	turn *turn
	// group is set in the first of several equal searches. The others get its response as shared.
	group  *searchGroup
	shared *lockstepv1.NodeFrame
	// expected is set if the response may be sent in the order of the request's session; see expect.
	expected bool
	// polls is ChangeKeys.Polls. It is not written to the log.
	polls bool
	// attempted has a bit for each KeyChange.Attempt. These are not written to the log either.
	attempted keyBits
	// span is nil unless the request is a command that is traced.
	span *spans.Request
}

// submit is the common entry for streams and for Handle: it processes f as its row prescribes. It returns once the request is
// answered or has its place among the caller's requests, and the response goes to the caller's sink. payload is the encoding of f.
// submit retains f unless it is a command, and never retains payload. Only one goroutine at a time may call submit.
func (c *Caller) submit(ctx context.Context, f *lockstepv1.ClientFrame, payload []byte) {
	q := &request{Caller: c, ctx: ctx, id: f.GetId(), row: rowOf(f), frame: f, length: len(payload)}
	now := c.server.clocks.Mono.Now()
	if q.row.cost != heartbeatQuota {
		c.countRequest(now)
		c.metered.begin(f, now)
	}
	if q.precheck() && q.route(payload) && !q.endIfRevoked() && q.authorize(now) {
		q.start()
	}
	c.backOff(ctx)
}

// countRequest adds a request to the statistics.
func (c *Caller) countRequest(now time.Time) {
	c.conn.count(0, now)
	if !c.conn.relay {
		c.server.requests.Add(1)
	}
}

// precheck rejects a request that exceeds the quota or is malformed. It runs on the node that receives the request, and again on
// the leader.
func (q *request) precheck() (ok bool) {
	defer q.recoverPanic()
	violation := q.parse()
	if rejected := q.checkQuota(); rejected != nil { // invalid requests count, too
		q.fail(rejected)
		q.pause = pauseAfterRejection
		return false
	}
	if violation != "" {
		q.fail(invalid("%s", violation))
	}
	return violation == ""
}

// parse extracts the fields that the request's row refers to. It returns why the request is invalid, or "".
func (q *request) parse() (violation string) {
	switch {
	case q.id == 0:
		return "a request has id 0, which is reserved for pushes"
	case q.purpose == transport.PurposeHeartbeat && q.row.cost != heartbeatQuota:
		return "a heartbeat stream takes only heartbeats: send other requests on an ops stream"
	}
	if len(q.frame.GetTraceContext()) > engine.TraceContextBytes {
		q.frame.TraceContext = nil // it must not fail the request, nor take memory while a read waits
	}
	if q.row.consistency == inLog {
		q.command, violation = q.translate()
		if header := engine.RequestOf(q.command); header != nil {
			q.session = header.Session
		}
	} else if q.row.who == ownSession {
		id := bodyOf(q.frame).Interface().(interface{ GetSession() uint64 }).GetSession()
		q.session, violation = engine.SessionID(id), checkSession(id)
	}
	if q.row.path != "" {
		violation = cmp.Or(violation, q.parsePath())
	}
	if q.row.check != nil {
		violation = cmp.Or(violation, q.row.check(q.frame))
	}
	if q.row.consistency == asRequested {
		violation = cmp.Or(violation, q.parseConsistency())
	}
	return violation
}

func (q *request) parsePath() (violation string) {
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

func (q *request) parseConsistency() (violation string) {
	c := bodyOf(q.frame).Interface().(listing).GetConsistency()
	if c.GetStaleNs() < -1 {
		return "the staleness is negative: use -1 for any"
	}
	if c != nil {
		q.stale = c.StaleNs
	}
	return ""
}

// route reports whether this node answers the request. Otherwise it relays the request to the leader.
func (q *request) route(payload []byte) (here bool) {
	if c := q.row.consistency; c == quorumProbed || c == statusCollected || c == permissionsKnown || q.stale != nil || q.isPing() {
		return true
	}
	q.leadership = q.server.tracker.Current()
	if q.leadership == nil && q.row.consistency != byLeaderAtOnce {
		q.leadership = q.server.leading(q.ctx)
	}
	switch {
	case q.leadership == nil && q.stopLeadershipWatch != nil:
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
	q.endWithLeadership(q.leadership)
	q.startSpan()
	return true
}

// startSpan begins to trace a command that has reached the leader.
func (q *request) startSpan() {
	if q.command != nil {
		q.span = q.server.tracer.Start(q.frame, q.command, spans.Caller{Principal: q.Principal(), Relay: q.conn.key.node})
	}
}

// authorize rejects a request that its caller may not make, or whose command is invalid in every state.
func (q *request) authorize(arrived time.Time) (ok bool) {
	defer q.recoverPanic()
	if rejected := cmp.Or(q.checkAccess(), q.checkRemoved()); rejected != nil {
		q.reject(rejected)
		return false
	}
	if q.row.who == ownSession || q.command != nil && engine.RequestOf(q.command) != nil {
		if !q.conn.isBound(q.leadership, q.session) {
			testprobe.Reached(testprobe.ServeNotBound)
			q.fail(notBound(uint64(q.session)))
			return false
		}
		q.conn.count(q.session, arrived)
	}
	if q.command != nil {
		q.frame = nil
		if rejected := engine.Check(q.command, q.server.limits); rejected != nil {
			q.reject(rejected)
			return false
		}
	}
	return true
}

// start starts to answer the request. Commands need no goroutine, so they keep their order.
func (q *request) start() {
	if q.row.consistency == inLog || q.row.consistency == byLeader || q.row.consistency == byLeaderAtOnce {
		q.row.response(q)
		return
	}
	q.runAsync(q.read)
}

// reply sends the response.
func (q *request) reply(response *lockstepv1.NodeFrame) {
	response.Id = q.id
	q.send(response)
}

// reject sends a rejection, without the details that the principal may not read. It audits forbidden attempts.
func (q *request) reject(rejected *engine.Rejected) {
	q.span.Decided(rejected)
	q.noteIfForbidden(rejected)
	q.reply(q.rejectionFrame(rejected))
}

// fail says that the request was not executed, or that its outcome is unknown.
func (q *request) fail(p *lockstepv1.Problem) {
	q.span.Failed(p.GetCode())
	q.problem(q.id, p)
}
