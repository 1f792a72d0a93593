package serve

import (
	"cmp"
	"errors"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/protoconv"
)

// toEngineCommand converts the request to an engine command. It also validates the fields that it hashes or
// normalizes.
func (q *request) toEngineCommand() (c engine.Command, err error) {
	c = protoconv.Command(q.frame)
	switch c := c.(type) {
	case *engine.OpenSession:
		c.SecretHash, c.Principal = hashSecret(q.frame.GetOpenSession().GetSecret()), q.Principal()
	case *engine.AcquireLease:
		c.SecretHash, c.Principal = q.leaseSecretHash(), q.Principal()
	case *engine.ExtendLease:
		c.SecretHash, c.Principal = q.leaseSecretHash(), q.Principal()
	case *engine.ReleaseLease:
		c.SecretHash, c.Principal = q.leaseSecretHash(), q.Principal()
	case *engine.InitRoutes:
		c.Cluster = q.server.identity.Cluster
	case *engine.ActivateCluster:
		c.Token = engine.MaxTokenAt(q.server.clocks.Wall())
		err = checkTokensWillIncrease(c)
	case *engine.ChangeKeys:
		c.SecretHash, c.Principal = q.keysSecretHash(), q.Principal()
		q.isLockPolling = q.frame.GetChangeKeys().GetIsPolling()
		q.attemptedKeys = attemptedKeys(q.frame.GetChangeKeys())
	case *engine.TakePermits:
		id := q.frame.GetTakePermits().GetRequestId()
		c.Principal = q.Principal()
		c.RequestHash = protoconv.RequestHash(c.Principal, id, c.Limits...)
		err = checkRandomIDLength("request ID", id)
	case *engine.ResetLimiter:
		id := q.frame.GetResetLimiter().GetRequestId()
		c.Principal = q.Principal()
		limit := engine.RateLimit{Path: c.Path, Key: c.Key, Period: time.Duration(c.PeriodMs) * time.Millisecond}
		c.RequestHash = protoconv.RequestHash(c.Principal, id, limit)
		err = checkRandomIDLength("request ID", id)
	case *engine.StartRun:
		c.Principal = q.Principal()
		c.StartTime = q.server.clocks.Wall().UTC().Format(startTimeFormat)
		run, runErr := q.resolveRun(q.frame.GetStartRun())
		c.ID = run.ID
		err = cmp.Or(runErr, checkRandomIDLength("nonce", q.frame.GetStartRun().GetNonce()))
	case *engine.FinishRun:
		c.Principal = q.Principal()
		c.ID, err = normalizeStoredRunID(c.ID)
		err = cmp.Or(err, checkRandomIDLength("nonce", q.frame.GetFinishRun().GetNonce()))
	case *engine.DeleteRun:
		c.Principal = q.Principal()
		c.ID, err = normalizeStoredRunID(c.ID)
	}
	return c, err
}

// handleCommand proposes the command and replies with the engine's result. The engine deduplicates
// retries by session and sequence number.
func handleCommand(q *request) {
	if errors.Is(q.proposeCommand(), propose.ErrQueueFull) {
		q.pendingThrottleDelay = rateLimitPause
	}
}

// proposeCommand submits the command to Raft. Any error it returns has already been sent to the client.
func (q *request) proposeCommand() error { return q.proposeWithCompletion(q) }

func (q *request) proposeWithCompletion(done propose.Completion) error {
	caller := propose.Caller{Principal: q.Principal(), RateQuota: q.conn.currentAccess(q.server).quota.Requests, BatchInfo: q.traceSpan.BatchInfo(), Credentials: q}
	caller.CommandOrigin = replica.CommandOrigin{RelayNode: q.conn.key.relayNode, ClientAddress: q.conn.peer.Address, Credential: q.conn.peer.CertSerial}
	caller.IsThrottled = caller.RateQuota > 0 && q.server.quotaLimiter.isNearlyExhausted(caller.Principal, caller.RateQuota, q.server.clocks.Mono.Now())
	q.registerInFlight()
	err := q.leadership.Submit(q.ctx, caller, q.command, done)
	if err != nil {
		done.OnFailure(err)
	}
	return err
}

var (
	_ propose.RevocationChecker = (*request)(nil)
	_ propose.Completion        = (*request)(nil)
)

// IsRevoked implements propose.RevocationChecker.
func (q *request) IsRevoked() bool { return q.conn.currentAccess(q.server).revocationErr != nil }

// OnResult implements propose.Completion.
func (q *request) OnResult(result engine.Result) {
	q.traceSpan.EndWithResult(result)
	if !q.claimReply() {
		return
	}
	switch r := result.(type) {
	case *engine.Opened:
		q.bindAndReply(*r)
	case *engine.Rejected:
		q.reject(r)
	default:
		q.reply(protoconv.Response(result))
	}
}

// OnFailure implements propose.Completion.
func (q *request) OnFailure(err error) {
	if q.claimReply() {
		q.fail(q.server.problemFromError(err))
	}
}
