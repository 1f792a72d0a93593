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
	re := &request{Caller: c, ctx: ctx, id: frame.GetId(), spec: requestSpecOf(frame), frame: frame, frameBytes: len(payload)}
	now := c.server.clocks.Mono.Now()
	if re.spec.costClass != costHeartbeat {
		c.countRequest(now)
		c.meteredSink.recordArrival(frame, now)
	}
	if err := re.dispatch(payload, now); err != nil {
		re.respondWithError(err)
	}
	c.pauseIfOverLimit(ctx) // waits if the client has exceeded a limit
}

// dispatch checks the request, then either relays it to the leader or starts it on this node. If it
// returns an error, the request was not executed and no response has been sent.
func (re *request) dispatch(payload []byte, arrivedAt time.Time) error {
	if err := re.parseAndChargeQuota(); err != nil {
		return err
	}
	if re.needsLeader() {
		re.leadership = re.awaitLeadership()
		wasServedAsLeader := re.stopLeadershipWatch != nil // set by disconnectOnStepDown for an earlier request
		switch {
		case re.leadership == nil && wasServedAsLeader:
			// This caller has received events from this node, which must not be mixed with another leader's.
			return &ProblemError{re.server.problemFromError(leadership.ErrLeadershipLost)}
		case re.leadership == nil:
			return re.relayToLeader(re.ctx, payload) // the leader responds, unless relaying fails
		case re.leaderRelay != nil: // this node became the leader after relaying the caller's earlier requests
			re.leaderRelay.close() // also closes this caller, whose sessions were bound on the previous leader
			return nil
		}
		re.disconnectOnStepDown(re.leadership) // disconnects the caller when this node stops leading
		re.startTraceSpan()
	}
	if err := re.checkRevoked(); err != nil {
		return err
	}
	if err := re.authorize(arrivedAt); err != nil {
		return err
	}
	re.startHandler()
	return nil
}

// rejectedError carries a rejection from dispatch to respondWithError.
type rejectedError struct{ rejection *engine.Rejected }

func (e rejectedError) Error() string { return e.rejection.Detail }

// respondWithError reports an error from dispatch to the client. A rejection is a definite denial, as the
// engine would return it. A problem is a protocol error, such as an invalid request or a missing leader.
func (re *request) respondWithError(err error) {
	defer re.recoverPanic()
	if e, ok := errors.AsType[rejectedError](err); ok {
		re.reject(e.rejection)
	} else if problem := ProblemOf(err); problem != nil {
		re.fail(problem)
	} else {
		// Only checkRevoked returns other errors, so the credentials are revoked. Disconnect instead of
		// rejecting the request, because an earlier attempt may have succeeded and the client can retry
		// with a new certificate.
		re.frameSink.disconnect(err)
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
func (re *request) parseAndChargeQuota() (err error) {
	defer re.recoverPanicAsError(&err)
	parseErr := re.parse()
	if problem := re.chargeQuota(); problem != nil { // invalid requests count, too
		re.pendingThrottleDelay = rateLimitPause // submit sleeps for this long in pauseIfOverLimit
		return &ProblemError{problem}
	}
	if parseErr != nil {
		return &ProblemError{invalidRequestProblem("%v", parseErr)}
	}
	return nil
}

// parse extracts and validates the fields needed to route and authorize the request.
func (re *request) parse() (err error) {
	switch {
	case re.id == 0:
		return errors.New("invalid request id 0: reserved for server pushes")
	case re.streamPurpose == transport.PurposeHeartbeat && re.spec.costClass != costHeartbeat:
		return errors.New("a heartbeat stream accepts only heartbeats; send other requests on an ops stream")
	}
	if len(re.frame.GetTraceContext()) > engine.TraceContextBytes {
		re.frame.TraceContext = nil // drop it rather than fail the request or keep it in memory
	}
	if re.spec.execMode == execViaLog {
		re.command, err = re.toEngineCommand()
		if header := engine.RequestOf(re.command); header != nil { // only session commands have one
			re.sessionID = header.Session
		}
	} else if re.spec.accessPolicy == accessBoundSession {
		sessionID := requestBodyOf(re.frame).Interface().(interface{ GetSession() uint64 }).GetSession()
		re.sessionID, err = engine.SessionID(sessionID), checkSessionID(sessionID)
	}
	if re.spec.pathField != "" {
		err = cmp.Or(err, re.parseReadPath())
	}
	if re.spec.validate != nil {
		err = cmp.Or(err, re.spec.validate(re.frame))
	}
	if re.spec.execMode == execAllowStale {
		err = cmp.Or(err, re.parseMaxStaleness())
	}
	return err
}

func (re *request) parseReadPath() error {
	body := requestBodyOf(re.frame)
	re.readPath = body.Get(body.Descriptor().Fields().ByName(re.spec.pathField)).String()
	if re.spec.pathField == "prefix" {
		re.readPath = cmp.Or(re.readPath, "/")
	}
	if re.spec.accessPolicy == accessReadPrefix || re.spec.accessPolicy == accessReadHistory {
		return checkPathPrefix(re.readPath)
	}
	return lockpath.Validate(re.readPath)
}

type consistencyGetter interface {
	GetConsistency() *lockstepv1.Consistency
}

func (re *request) parseMaxStaleness() error {
	consistency := requestBodyOf(re.frame).Interface().(consistencyGetter).GetConsistency()
	if consistency.GetMaxStalenessNs() < -1 {
		return errors.New("invalid staleness: must be non-negative, or -1 for unlimited")
	}
	if consistency != nil {
		re.maxStalenessNs = consistency.MaxStalenessNs
	}
	return nil
}

func (re *request) needsLeader() bool {
	return !re.spec.execMode.isLocal() && re.maxStalenessNs == nil && !re.isPing()
}

// awaitLeadership returns this node's leadership, or nil if it is not the leader. Most requests wait
// briefly for an election to finish.
func (re *request) awaitLeadership() *leadership.Leadership {
	if current := re.server.leaderTracker.Current(); current != nil || re.spec.execMode == execOnLeaderNoWait {
		return current
	}
	return re.server.awaitElection(re.ctx)
}

func (re *request) startTraceSpan() {
	if re.command != nil {
		re.traceSpan = re.server.tracer.StartRequest(re.frame, re.command,
			spans.Caller{Principal: re.Principal(), RelayNode: re.conn.key.relayNode})
	}
}

// authorize checks the caller's access and session binding, counts the request for its session, and
// performs stateless validation of the command.
func (re *request) authorize(arrivedAt time.Time) (err error) {
	defer re.recoverPanicAsError(&err)
	if rejected := cmp.Or(re.checkAccess(), re.checkNotRemovedCluster()); rejected != nil {
		return rejectedError{rejected}
	}
	if re.spec.accessPolicy == accessBoundSession || re.command != nil && engine.RequestOf(re.command) != nil {
		if !re.conn.isSessionBound(re.leadership, re.sessionID) {
			testprobe.Reached(testprobe.ServeSessionNotBound)
			return &ProblemError{sessionNotBoundProblem(uint64(re.sessionID))}
		}
		re.conn.countRequest(re.sessionID, arrivedAt)
	}
	if re.command != nil {
		re.frame = nil
		if rejected := engine.ValidateCommand(re.command); rejected != nil {
			return rejectedError{rejected}
		}
	}
	return nil
}

// startHandler runs the request's handler, which sends the response. Commands and other ordered
// leader requests run inline to preserve their order. For the rest, serveRead runs in the background
// and waits for the required consistency first.
func (re *request) startHandler() {
	if re.spec.execMode == execViaLog || re.spec.execMode == execOnLeader || re.spec.execMode == execOnLeaderNoWait {
		re.spec.handler(re)
		return
	}
	re.runAsync(re.serveRead)
}

func (re *request) reply(response *lockstepv1.NodeFrame) {
	response.Id = re.id
	re.sendFrame(response)
}

// reject sends a rejection, without the details that the principal may not read. It audits forbidden attempts.
func (re *request) reject(rejected *engine.Rejected) {
	re.traceSpan.EndWithResult(rejected)
	re.auditIfForbidden(rejected)
	re.reply(re.rejectionFrame(rejected))
}

// fail replies that the request was not executed or that its outcome is unknown.
func (re *request) fail(problem *lockstepv1.Problem) {
	re.traceSpan.EndWithError(problem.GetCode())
	re.sendProblem(re.id, problem)
}
