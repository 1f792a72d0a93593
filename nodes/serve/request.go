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
	// spec is the entry in requestSpecs for this type of request. It defines who may send the request,
	// which node serves it, and what it costs.
	spec *requestSpec
	// frame is the decoded request. It is cleared once a command is authorized, because its memory is
	// no longer charged to the principal.
	frame      *lockstepv1.ClientFrame
	frameBytes int
	// command is nil for requests that do not go through the log.
	command engine.Command
	// sessionID is only set for requests that need a bound session.
	sessionID engine.SessionID
	readPath  string
	// maxStalenessNs is -1 for unlimited staleness, and nil for a linearizable read.
	maxStalenessNs *int64
	// actualStaleness is an upper bound, or -1 if unknown. It is only set for stale reads.
	actualStaleness time.Duration
	// leadership is set if this node is handling the request as leader.
	leadership *leadership.Leadership
	// view is the state snapshot to read from. It is only set for execAllowStale requests.
	view *readView
	// auditSearchTime is the total time that all nodes spent searching their audit logs for this request.
	auditSearchTime time.Duration
	// timeSlice tracks the time spent building a large reply. It is nil for other requests.
	timeSlice *cpuTimeSlice
	// These fields deduplicate identical searches. coalescedSearch is set on the request that runs the
	// search, and sharedResponse is set on the requests that reuse its result.
	coalescedSearch *coalescedSearch
	sharedResponse  *lockstepv1.NodeFrame
	// repliesInLogOrder is set if the request is registered with the caller's sequencer, which sends its
	// response in log order with the session's events.
	repliesInLogOrder bool
	// isLockPolling and attemptedKeys hold the flags of a ChangeKeys request that are not part of the
	// replicated command.
	isLockPolling bool
	attemptedKeys keyBitmap
	// traceSpan is only set for traced commands.
	traceSpan *spans.RequestSpan
}

// submit is the entry point for requests from both streams and gateways. It returns once the request
// has completed or been queued, and the response is delivered to the caller's sink. payload is the
// encoding of frame. submit retains frame unless it is a command, and never retains payload. It must
// not be called concurrently.
func (c *Caller) submit(ctx context.Context, frame *lockstepv1.ClientFrame, payload []byte) {
	q := &request{Caller: c, ctx: ctx, id: frame.GetId(), spec: requestSpecOf(frame), frame: frame, frameBytes: len(payload)}
	now := c.server.clocks.Mono.Now()
	if q.spec.cost != costHeartbeat {
		c.countRequest(now)
		c.meteredSink.recordArrival(frame, now)
	}
	if err := q.dispatch(payload, now); err != nil {
		q.respondWithError(err)
	}
	c.pauseIfOverLimit(ctx) // waits if the client has exceeded a limit
}

// dispatch checks the request, then either relays it to the leader or starts it on this node. If it
// returns an error, the request was not executed and no response has been sent.
func (q *request) dispatch(payload []byte, arrivedAt time.Time) error {
	if err := q.parseAndChargeQuota(); err != nil {
		return err
	}
	if q.needsLeader() {
		q.leadership = q.awaitLeadership()
		wasServedAsLeader := q.stopLeadershipWatch != nil
		switch {
		case q.leadership == nil && wasServedAsLeader:
			// This caller has received events from this node, which must not be mixed with another leader's.
			return &ProblemError{q.server.problemFromError(leadership.ErrLeadershipLost)}
		case q.leadership == nil:
			return q.relayToLeader(q.ctx, payload) // the leader responds, unless relaying fails
		case q.leaderRelay != nil:
			q.leaderRelay.close() // also closes this caller, whose sessions were bound on the previous leader
			return nil
		}
		q.disconnectOnStepDown(q.leadership) // disconnects the caller when this node stops leading
		q.startTraceSpan()
	}
	if err := q.checkRevoked(); err != nil {
		return err
	}
	if err := q.authorize(arrivedAt); err != nil {
		return err
	}
	q.startHandler()
	return nil
}

// rejectedError carries a rejection from dispatch to respondWithError.
type rejectedError struct{ rejection *engine.Rejected }

func (e rejectedError) Error() string { return e.rejection.Detail }

// respondWithError reports an error from dispatch to the client.
func (q *request) respondWithError(err error) {
	defer q.recoverPanic()
	if e, ok := errors.AsType[rejectedError](err); ok {
		q.reject(e.rejection)
	} else if problem := ProblemOf(err); problem != nil {
		q.fail(problem)
	} else {
		// The credentials are revoked. Disconnect instead of rejecting the request, because an earlier
		// attempt may have succeeded and the client can retry with a new certificate.
		q.sink.disconnect(err)
	}
}

// countRequest adds a request to the statistics.
func (c *Caller) countRequest(now time.Time) {
	c.conn.countRequest(0 /* no session */, now)
	if !c.conn.isRelayed {
		c.server.requestCount.Add(1)
	}
}

// parseAndChargeQuota returns an error if the request exceeds the quota or is malformed. It runs on the
// node that receives the request, and again on the leader.
func (q *request) parseAndChargeQuota() (err error) {
	defer q.recoverPanicAsError(&err)
	parseErr := q.parse()
	if problem := q.chargeQuota(); problem != nil { // invalid requests count, too
		q.pendingThrottleDelay = rateLimitPause
		return &ProblemError{problem}
	}
	if parseErr != nil {
		return &ProblemError{invalidProblem("%v", parseErr)}
	}
	return nil
}

// parse extracts and validates the fields needed to route and authorize the request.
func (q *request) parse() (err error) {
	switch {
	case q.id == 0:
		return errors.New("invalid request id 0: reserved for server pushes")
	case q.streamPurpose == transport.PurposeHeartbeat && q.spec.cost != costHeartbeat:
		return errors.New("a heartbeat stream accepts only heartbeats; send other requests on an ops stream")
	}
	if len(q.frame.GetTraceContext()) > engine.TraceContextBytes {
		q.frame.TraceContext = nil // drop it rather than fail the request or keep it in memory
	}
	if q.spec.execMode == execViaLog {
		q.command, err = q.toEngineCommand()
		if header := engine.RequestOf(q.command); header != nil {
			q.sessionID = header.Session
		}
	} else if q.spec.access == accessBoundSession {
		sessionID := requestBodyOf(q.frame).Interface().(interface{ GetSession() uint64 }).GetSession()
		q.sessionID, err = engine.SessionID(sessionID), checkSessionID(sessionID)
	}
	if q.spec.pathField != "" {
		err = cmp.Or(err, q.parseReadPath())
	}
	if q.spec.validate != nil {
		err = cmp.Or(err, q.spec.validate(q.frame))
	}
	if q.spec.execMode == execAllowStale {
		err = cmp.Or(err, q.parseMaxStaleness())
	}
	return err
}

func (q *request) parseReadPath() error {
	body := requestBodyOf(q.frame)
	q.readPath = body.Get(body.Descriptor().Fields().ByName(q.spec.pathField)).String()
	if q.spec.pathField == "prefix" {
		q.readPath = cmp.Or(q.readPath, "/")
	}
	if q.spec.access == accessReadPrefix || q.spec.access == accessReadHistory {
		return checkPathPrefix(q.readPath)
	}
	return lockpath.Validate(q.readPath)
}

// consistencyGetter is implemented by read requests that let the client choose a consistency level.
type consistencyGetter interface {
	GetConsistency() *lockstepv1.Consistency
}

func (q *request) parseMaxStaleness() error {
	consistency := requestBodyOf(q.frame).Interface().(consistencyGetter).GetConsistency()
	if consistency.GetMaxStalenessNs() < -1 {
		return errors.New("invalid staleness: must be non-negative, or -1 for unlimited")
	}
	if consistency != nil {
		q.maxStalenessNs = consistency.MaxStalenessNs
	}
	return nil
}

// needsLeader reports whether only the leader can serve the request.
func (q *request) needsLeader() bool {
	return !q.spec.execMode.isLocal() && q.maxStalenessNs == nil && !q.isPing()
}

// awaitLeadership returns this node's leadership, or nil if it is not the leader. Most requests wait
// briefly for an election to finish.
func (q *request) awaitLeadership() *leadership.Leadership {
	if current := q.server.leaderTracker.Current(); current != nil || q.spec.execMode == execOnLeaderNoWait {
		return current
	}
	return q.server.awaitElection(q.ctx)
}

// startTraceSpan starts tracing a command on the leader.
func (q *request) startTraceSpan() {
	if q.command != nil {
		q.traceSpan = q.server.tracer.StartRequest(q.frame, q.command, spans.Caller{Principal: q.Principal(), RelayNode: q.conn.key.relayNode})
	}
}

// authorize checks the caller's access and performs stateless validation of the command.
func (q *request) authorize(arrivedAt time.Time) (err error) {
	defer q.recoverPanicAsError(&err)
	if rejected := cmp.Or(q.checkAccess(), q.checkClusterRemoved()); rejected != nil {
		return rejectedError{rejected}
	}
	if q.spec.access == accessBoundSession || q.command != nil && engine.RequestOf(q.command) != nil {
		if !q.conn.isSessionBound(q.leadership, q.sessionID) {
			testprobe.Reached(testprobe.ServeSessionNotBound)
			return &ProblemError{notBoundProblem(uint64(q.sessionID))}
		}
		q.conn.countRequest(q.sessionID, arrivedAt)
	}
	if q.command != nil {
		q.frame = nil
		if rejected := engine.ValidateCommand(q.command); rejected != nil {
			return rejectedError{rejected}
		}
	}
	return nil
}

// startHandler runs the request's handler, which sends the response. Commands are submitted inline to
// preserve their order.
func (q *request) startHandler() {
	if q.spec.execMode == execViaLog || q.spec.execMode == execOnLeader || q.spec.execMode == execOnLeaderNoWait {
		q.spec.handler(q)
		return
	}
	q.runAsync(q.serveRead)
}

// reply sends the response.
func (q *request) reply(response *lockstepv1.NodeFrame) {
	response.Id = q.id
	q.sendFrame(response)
}

// reject sends a rejection, without the details that the principal may not read. It audits forbidden attempts.
func (q *request) reject(rejected *engine.Rejected) {
	q.traceSpan.EndWithResult(rejected)
	q.auditIfForbidden(rejected)
	q.reply(q.rejectionFrame(rejected))
}

// fail replies that the request was not executed or that its outcome is unknown.
func (q *request) fail(problem *lockstepv1.Problem) {
	q.traceSpan.EndWithError(problem.GetCode())
	q.sendProblem(q.id, problem)
}
