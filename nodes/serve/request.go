package serve

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/spans"
	"lockstep/transport"
)

// request holds the state of an in-flight request.
type request struct {
	*Caller
	// ctx is canceled when the caller no longer needs the response.
	ctx context.Context
	id  uint64
	row *row
	// frame is the request, and length is its encoded size. frame is cleared once a command is
	// authorized, because its memory is no longer charged to the principal.
	frame  *lockstepv1.ClientFrame
	length int
	// command is nil for requests that do not go through the log.
	command engine.Command
	// session is the request's session. It is set for ownSession requests and for commands with a header.
	session engine.SessionID
	// path is the path being read, if any.
	path string
	// stale is the allowed staleness in nanoseconds. -1 means unlimited, and nil requires a linearizable read.
	stale *int64
	// age is an upper bound on the actual staleness, or -1 if unknown. It is only set for stale reads.
	age time.Duration
	// leadership is set if this node is handling the request as leader.
	leadership *leadership.Leadership
	// view is the state snapshot to read from. It is only set if the request's consistency level is asRequested.
	view *view
	// searched is the total time that all nodes spent searching their audit logs for this request.
	searched time.Duration
	// turn tracks the time spent building a large reply. It is nil for other requests.
	turn *turn
	// These fields deduplicate identical searches. group is set on the request that runs the search, and
	// shared holds the response for the requests that reuse it.
	group  *searchGroup
	shared *lockstepv1.NodeFrame
	// expected is set if the request was registered in order.inFlight, so that its response can be sent
	// in log order with the session's events.
	expected bool
	// polls is copied from ChangeKeys.IsPolling, which is not part of the replicated command.
	polls bool
	// attempted records which keys have KeyChange.IsAcquireAttempt set. That flag is not part of the replicated
	// command either.
	attempted keyBits
	// span is only set for traced commands.
	span *spans.Request
}

// submit is the entry point for requests from both streams and Handle. It returns once the request has completed
// or been queued, and the response is delivered to the caller's sink. payload is the encoding of f. submit
// retains f unless it is a command, and never retains payload. It must not be called concurrently.
func (c *Caller) submit(ctx context.Context, f *lockstepv1.ClientFrame, payload []byte) {
	q := &request{Caller: c, ctx: ctx, id: f.GetId(), row: rowOf(f), frame: f, length: len(payload)}
	now := c.server.clocks.Mono.Now()
	if q.row.cost != heartbeatQuota {
		c.countRequest(now)
		c.metered.begin(f, now)
	}
	if err := q.dispatch(payload, now); err != nil {
		q.respondWithError(err)
	}
	c.backOff(ctx) // waits if the client has exceeded a limit
}

// dispatch checks the request, then either forwards it to the leader or starts it on this node. If it
// returns an error, the request was not executed and no response has been sent.
func (q *request) dispatch(payload []byte, arrived time.Time) error {
	if err := q.precheck(); err != nil {
		return err
	}
	if q.needsLeader() {
		q.leadership = q.awaitLeadership()
		servedAsLeader := q.stopLeadershipWatch != nil
		switch {
		case q.leadership == nil && servedAsLeader:
			// This caller has received events from this node, which must not be mixed with another leader's.
			return &ProblemError{q.server.problem(leadership.ErrOver)}
		case q.leadership == nil:
			return q.forward(q.ctx, payload) // the leader responds, unless forwarding fails
		case q.relay != nil:
			q.relay.close() // also closes this caller, whose sessions were bound on the previous leader
			return nil
		}
		q.endWithLeadership(q.leadership) // disconnects the caller when this node stops leading
		q.startSpan()
	}
	if err := q.checkRevoked(); err != nil {
		return err
	}
	if err := q.authorize(arrived); err != nil {
		return err
	}
	q.start()
	return nil
}

// rejectedError carries a rejection from dispatch to respondWithError.
type rejectedError struct{ rejected *engine.Rejected }

func (e rejectedError) Error() string { return e.rejected.Detail }

// respondWithError reports an error from dispatch to the client.
func (q *request) respondWithError(err error) {
	defer q.recoverPanic()
	if e, ok := errors.AsType[rejectedError](err); ok {
		q.reject(e.rejected)
	} else if problem := ProblemOf(err); problem != nil {
		q.fail(problem)
	} else {
		// The credentials are revoked. Disconnect instead of rejecting the request, because an earlier
		// attempt may have succeeded and the client can retry with a new certificate.
		q.out.end(err)
	}
}

// countRequest adds a request to the statistics.
func (c *Caller) countRequest(now time.Time) {
	c.conn.count(0, now)
	if !c.conn.relay {
		c.server.requests.Add(1)
	}
}

// precheck charges the request to the quota, and returns an error if it exceeds the quota or is
// malformed. It runs on the node that receives the request, and again on the leader.
func (q *request) precheck() (err error) {
	defer q.recoverAsError(&err)
	malformed := q.parse()
	if problem := q.checkQuota(); problem != nil { // invalid requests count, too
		q.pause = pauseAfterRejection
		return &ProblemError{problem}
	}
	if malformed != nil {
		return &ProblemError{invalid("%v", malformed)}
	}
	return nil
}

// parse extracts and validates the fields needed to route and authorize the request.
func (q *request) parse() (err error) {
	switch {
	case q.id == 0:
		return errors.New("invalid request id 0: reserved for server pushes")
	case q.purpose == transport.PurposeHeartbeat && q.row.cost != heartbeatQuota:
		return errors.New("a heartbeat stream accepts only heartbeats; send other requests on an ops stream")
	}
	if len(q.frame.GetTraceContext()) > engine.TraceContextBytes {
		q.frame.TraceContext = nil // drop it rather than fail the request or keep it in memory
	}
	if q.row.consistency == inLog {
		q.command, err = q.translate()
		if header := engine.RequestOf(q.command); header != nil {
			q.session = header.Session
		}
	} else if q.row.who == ownSession {
		id := bodyOf(q.frame).Interface().(interface{ GetSession() uint64 }).GetSession()
		q.session, err = engine.SessionID(id), checkSession(id)
	}
	if q.row.path != "" {
		err = cmp.Or(err, q.parsePath())
	}
	if q.row.check != nil {
		err = cmp.Or(err, q.row.check(q.frame))
	}
	if q.row.consistency == asRequested {
		err = cmp.Or(err, q.parseConsistency())
	}
	return err
}

func (q *request) parsePath() error {
	body := bodyOf(q.frame)
	q.path = body.Get(body.Descriptor().Fields().ByName(q.row.path)).String()
	if q.row.path == "prefix" {
		q.path = cmp.Or(q.path, "/")
	}
	if q.row.who == readsBelow || q.row.who == readsHistory {
		return checkPrefix(q.path)
	}
	return lockpath.Validate(q.path)
}

// listing is implemented by read requests that let the client choose a consistency level.
type listing interface {
	GetConsistency() *lockstepv1.Consistency
}

func (q *request) parseConsistency() error {
	c := bodyOf(q.frame).Interface().(listing).GetConsistency()
	if c.GetMaxStalenessNs() < -1 {
		return errors.New("invalid staleness: must be non-negative, or -1 for unlimited")
	}
	if c != nil {
		q.stale = c.MaxStalenessNs
	}
	return nil
}

// needsLeader reports whether only the leader can serve the request.
func (q *request) needsLeader() bool {
	return !q.row.consistency.isLocal() && q.stale == nil && !q.isPing()
}

// awaitLeadership returns this node's leadership, or nil if it is not the leader. Most requests wait
// briefly for an election to finish.
func (q *request) awaitLeadership() *leadership.Leadership {
	if current := q.server.tracker.Current(); current != nil || q.row.consistency == byLeaderAtOnce {
		return current
	}
	return q.server.leading(q.ctx)
}

// startSpan starts tracing a command on the leader.
func (q *request) startSpan() {
	if q.command != nil {
		q.span = q.server.tracer.Start(q.frame, q.command, spans.Caller{Principal: q.Principal(), Relay: q.conn.key.node})
	}
}

// authorize checks the caller's access and performs stateless validation of the command.
func (q *request) authorize(arrived time.Time) (err error) {
	defer q.recoverAsError(&err)
	if rejected := cmp.Or(q.checkAccess(), q.checkRemoved()); rejected != nil {
		return rejectedError{rejected}
	}
	if q.row.who == ownSession || q.command != nil && engine.RequestOf(q.command) != nil {
		if !q.conn.isBound(q.leadership, q.session) {
			testprobe.Reached(testprobe.ServeNotBound)
			return &ProblemError{notBound(uint64(q.session))}
		}
		q.conn.count(q.session, arrived)
	}
	if q.command != nil {
		q.frame = nil
		if rejected := engine.ValidateCommand(q.command); rejected != nil {
			return rejectedError{rejected}
		}
	}
	return nil
}

// start runs the request's handler, which sends the response. Commands are submitted inline to
// preserve their order.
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

// fail replies that the request was not executed or that its outcome is unknown.
func (q *request) fail(p *lockstepv1.Problem) {
	q.span.Failed(p.GetCode())
	q.problem(q.id, p)
}
