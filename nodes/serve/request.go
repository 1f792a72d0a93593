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

type request struct {
	// Caller is the client's request stream. It provides the server, the connection (conn), the response
	// queue (sink) and the state that outlives a request, such as the relay to the leader.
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
	// sessionID is only set for requests that need a bound session, which is one that the client has
	// opened or reattached on this connection under the current leader.
	sessionID engine.SessionID
	// readPath is the lock path or prefix of a read request.
	readPath string
	// maxStalenessNs is -1 for unlimited staleness, and nil for a linearizable read.
	maxStalenessNs *int64
	// actualStaleness is an upper bound, or -1 if unknown. It is only set for stale reads.
	actualStaleness time.Duration
	// leadership is set if this node is handling the request as leader.
	leadership *leadership.Leadership
	// readView is the state snapshot to read from. It is only set for execAllowStale requests.
	readView *readView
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
	req := &request{Caller: c, ctx: ctx, id: frame.GetId(), spec: requestSpecOf(frame), frame: frame, frameBytes: len(payload)}
	now := c.server.clocks.Mono.Now()
	if req.spec.costClass != costHeartbeat {
		c.countRequest(now)
		c.meteredSink.recordArrival(frame, now)
	}
	if err := req.dispatch(payload, now); err != nil {
		req.respondWithError(err)
	}
	c.pauseIfOverLimit(ctx) // waits if the client has exceeded a limit
}

// dispatch checks the request, then either relays it to the leader or starts it on this node. If it
// returns an error, the request was not executed and no response has been sent.
func (req *request) dispatch(payload []byte, arrivedAt time.Time) error {
	if err := req.parseAndChargeQuota(); err != nil {
		return err
	}
	if req.needsLeader() {
		req.leadership = req.awaitLeadership()
		wasServedAsLeader := req.stopLeadershipWatch != nil // set by disconnectOnStepDown for an earlier request
		switch {
		case req.leadership == nil && wasServedAsLeader:
			// This caller has received events from this node, which must not be mixed with another leader's.
			return &ProblemError{req.server.problemFromError(leadership.ErrLeadershipLost)}
		case req.leadership == nil:
			return req.relayToLeader(req.ctx, payload) // the leader responds, unless relaying fails
		case req.leaderRelay != nil: // this node became the leader after relaying the caller's earlier requests
			req.leaderRelay.close() // also closes this caller, whose sessions were bound on the previous leader
			return nil
		}
		req.disconnectOnStepDown(req.leadership) // disconnects the caller when this node stops leading
		req.startTraceSpan()
	}
	if err := req.checkRevoked(); err != nil {
		return err
	}
	if err := req.authorize(arrivedAt); err != nil {
		return err
	}
	req.startHandler()
	return nil
}

// rejectedError carries a rejection from dispatch to respondWithError.
type rejectedError struct{ rejection *engine.Rejected }

func (e rejectedError) Error() string { return e.rejection.Detail }

// respondWithError reports an error from dispatch to the client. A rejection is a definite denial, as the
// engine would return it. A problem is a protocol error, such as an invalid request or a missing leader.
func (req *request) respondWithError(err error) {
	defer req.recoverPanic()
	if e, ok := errors.AsType[rejectedError](err); ok {
		req.reject(e.rejection)
	} else if problem := ProblemOf(err); problem != nil {
		req.fail(problem)
	} else {
		// Only checkRevoked returns other errors, so the credentials are revoked. Disconnect instead of
		// rejecting the request, because an earlier attempt may have succeeded and the client can retry
		// with a new certificate.
		req.frameSink.disconnect(err)
	}
}

func (c *Caller) countRequest(now time.Time) {
	c.conn.countRequest(0 /* no session */, now)
	if !c.conn.isRelayed { // otherwise, the relaying node has counted it
		c.server.requestCount.Add(1)
	}
}

// parseAndChargeQuota returns an error if the request exceeds the quota or is malformed. It runs on the
// node that receives the request, and again on the leader.
func (req *request) parseAndChargeQuota() (err error) {
	defer req.recoverPanicAsError(&err)
	parseErr := req.parse()
	if problem := req.chargeQuota(); problem != nil { // invalid requests count, too
		req.pendingThrottleDelay = rateLimitPause // submit sleeps for this long in pauseIfOverLimit
		return &ProblemError{problem}
	}
	if parseErr != nil {
		return &ProblemError{invalidRequestProblem("%v", parseErr)}
	}
	return nil
}

// parse extracts and validates the fields needed to route and authorize the request.
func (req *request) parse() (err error) {
	switch {
	case req.id == 0:
		return errors.New("invalid request id 0: reserved for server pushes")
	case req.streamPurpose == transport.PurposeHeartbeat && req.spec.costClass != costHeartbeat:
		return errors.New("a heartbeat stream accepts only heartbeats; send other requests on an ops stream")
	}
	if len(req.frame.GetTraceContext()) > engine.TraceContextBytes {
		req.frame.TraceContext = nil // drop it rather than fail the request or keep it in memory
	}
	if req.spec.execMode == execViaLog {
		req.command, err = req.toEngineCommand()
		if header := engine.RequestOf(req.command); header != nil { // only session commands have one
			req.sessionID = header.Session
		}
	} else if req.spec.accessPolicy == accessBoundSession {
		sessionID := requestBodyOf(req.frame).Interface().(interface{ GetSession() uint64 }).GetSession()
		req.sessionID, err = engine.SessionID(sessionID), checkSessionID(sessionID)
	}
	if req.spec.pathField != "" {
		err = cmp.Or(err, req.parseReadPath())
	}
	if req.spec.validate != nil {
		err = cmp.Or(err, req.spec.validate(req.frame))
	}
	if req.spec.execMode == execAllowStale {
		err = cmp.Or(err, req.parseMaxStaleness())
	}
	return err
}

func (req *request) parseReadPath() error {
	body := requestBodyOf(req.frame)
	req.readPath = body.Get(body.Descriptor().Fields().ByName(req.spec.pathField)).String()
	if req.spec.pathField == "prefix" {
		req.readPath = cmp.Or(req.readPath, "/")
	}
	if req.spec.accessPolicy == accessReadPrefix || req.spec.accessPolicy == accessReadHistory {
		return checkPathPrefix(req.readPath)
	}
	return lockpath.Validate(req.readPath)
}

type consistencyGetter interface {
	GetConsistency() *lockstepv1.Consistency
}

func (req *request) parseMaxStaleness() error {
	consistency := requestBodyOf(req.frame).Interface().(consistencyGetter).GetConsistency()
	if consistency.GetMaxStalenessNs() < -1 {
		return errors.New("invalid staleness: must be non-negative, or -1 for unlimited")
	}
	if consistency != nil {
		req.maxStalenessNs = consistency.MaxStalenessNs
	}
	return nil
}

func (req *request) needsLeader() bool {
	return !req.spec.execMode.isLocal() && req.maxStalenessNs == nil && !req.isPing()
}

// awaitLeadership returns this node's leadership, or nil if it is not the leader. Most requests wait
// briefly for an election to finish.
func (req *request) awaitLeadership() *leadership.Leadership {
	if current := req.server.leaderTracker.Current(); current != nil || req.spec.execMode == execOnLeaderNoWait {
		return current
	}
	return req.server.awaitElection(req.ctx)
}

func (req *request) startTraceSpan() {
	if req.command != nil {
		req.traceSpan = req.server.tracer.StartRequest(req.frame, req.command,
			spans.Caller{Principal: req.Principal(), RelayNode: req.conn.key.relayNode})
	}
}

// authorize checks the caller's access and session binding, counts the request for its session, and
// performs stateless validation of the command.
func (req *request) authorize(arrivedAt time.Time) (err error) {
	defer req.recoverPanicAsError(&err)
	if rejected := cmp.Or(req.checkAccess(), req.checkNotRemovedCluster()); rejected != nil {
		return rejectedError{rejected}
	}
	if req.spec.accessPolicy == accessBoundSession || req.command != nil && engine.RequestOf(req.command) != nil {
		if !req.conn.isSessionBound(req.leadership, req.sessionID) {
			testprobe.Reached(testprobe.ServeSessionNotBound)
			return &ProblemError{sessionNotBoundProblem(uint64(req.sessionID))}
		}
		req.conn.countRequest(req.sessionID, arrivedAt)
	}
	if req.command != nil {
		req.frame = nil
		if rejected := engine.ValidateCommand(req.command); rejected != nil {
			return rejectedError{rejected}
		}
	}
	return nil
}

// startHandler runs the request's handler, which sends the response. Commands and other ordered
// leader requests run inline to preserve their order. For the rest, serveRead runs in the background
// and waits for the required consistency first.
func (req *request) startHandler() {
	if req.spec.execMode == execViaLog || req.spec.execMode == execOnLeader || req.spec.execMode == execOnLeaderNoWait {
		req.spec.handler(req)
		return
	}
	req.runAsync(req.serveRead)
}

func (req *request) reply(response *lockstepv1.NodeFrame) {
	response.Id = req.id
	req.sendFrame(response)
}

// reject sends a rejection, without the details that the principal may not read. It audits forbidden attempts.
func (req *request) reject(rejected *engine.Rejected) {
	req.traceSpan.EndWithResult(rejected)
	req.auditIfForbidden(rejected)
	frame := req.rejectionFrame(rejected)
	req.addWriteAdvice(frame.GetRejection())
	req.reply(frame)
}

// fail replies that the request was not executed or that its outcome is unknown.
func (req *request) fail(problem *lockstepv1.Problem) {
	req.traceSpan.EndWithError(problem.GetCode())
	req.sendProblem(req.id, problem)
}
