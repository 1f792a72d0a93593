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
func (req *request) toEngineCommand() (c engine.Command, err error) {
	c = protoconv.Command(req.frame)
	switch c := c.(type) {
	case *engine.OpenSession:
		c.SecretHash, c.Principal = hashSecret(req.frame.GetOpenSession().GetSecret()), req.Principal()
	case *engine.AcquireLease:
		c.SecretHash, c.Principal = req.leaseSecretHash(), req.Principal()
	case *engine.ExtendLease:
		c.SecretHash, c.Principal = req.leaseSecretHash(), req.Principal()
	case *engine.ReleaseLease:
		c.SecretHash, c.Principal = req.leaseSecretHash(), req.Principal()
	case *engine.InitRoutes:
		c.Cluster = req.server.identity.Cluster
	case *engine.ActivateCluster:
		c.Token = engine.MaxTokenAt(req.server.clocks.Wall())
		err = checkTokensWillIncrease(c)
	case *engine.ChangeKeys:
		c.SecretHash, c.Principal = req.keysSecretHash(), req.Principal()
		req.isLockPolling = req.frame.GetChangeKeys().GetIsPolling()
		req.attemptedKeys = attemptedKeys(req.frame.GetChangeKeys())
	case *engine.TakePermits:
		id := req.frame.GetTakePermits().GetRequestId()
		c.Principal = req.Principal()
		c.RequestHash = protoconv.RequestHash(c.Principal, id, c.Limits...)
		err = checkRandomIDLength("request ID", id)
	case *engine.ResetLimiter:
		id := req.frame.GetResetLimiter().GetRequestId()
		c.Principal = req.Principal()
		limit := engine.RateLimit{Path: c.Path, Key: c.Key, Period: time.Duration(c.PeriodMs) * time.Millisecond}
		c.RequestHash = protoconv.RequestHash(c.Principal, id, limit)
		err = checkRandomIDLength("request ID", id)
	case *engine.StartRun:
		c.Principal = req.Principal()
		c.StartTime = req.server.clocks.Wall().UTC().Format(startTimeFormat)
		run, runErr := req.resolveJobRun(req.frame.GetStartRun())
		c.ID = run.ID
		err = cmp.Or(runErr, checkRandomIDLength("nonce", req.frame.GetStartRun().GetNonce()))
	case *engine.FinishRun:
		c.Principal = req.Principal()
		c.ID, err = normalizeStoredJobRunID(c.ID)
		err = cmp.Or(err, checkRandomIDLength("nonce", req.frame.GetFinishRun().GetNonce()))
	case *engine.DeleteRun:
		c.Principal = req.Principal()
		c.ID, err = normalizeStoredJobRunID(c.ID)
	}
	return c, err
}

// handleCommand proposes the command and replies with the engine's result. The engine deduplicates
// retries by session and sequence number.
func handleCommand(req *request) {
	if errors.Is(req.proposeCommand(), propose.ErrQueueFull) {
		req.pendingThrottleDelay = rateLimitPause
	}
}

// proposeCommand submits the command to Raft. Any error it returns has already been sent to the client.
func (req *request) proposeCommand() error { return req.proposeWithCompletion(req) }

func (req *request) proposeWithCompletion(done propose.Completion) error {
	caller := propose.Caller{
		Principal: req.Principal(), RateQuota: req.conn.currentAccess(req.server).quota.Requests,
		BatchInfo: req.traceSpan.BatchInfo(), RevocationChecker: req,
	}
	caller.CommandOrigin = replica.CommandOrigin{
		RelayNode: req.conn.key.relayNode, ClientAddress: req.conn.peer.Address, Credential: req.conn.peer.Credential,
	}
	caller.IsThrottled = caller.RateQuota > 0 &&
		req.server.quotaLimiter.isNearlyExhausted(caller.Principal, caller.RateQuota, req.server.clocks.Mono.Now())
	req.registerInFlight()
	err := req.leadership.Submit(req.ctx, caller, req.command, done)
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
func (req *request) IsRevoked() bool { return req.conn.currentAccess(req.server).revocationErr != nil }

// OnResult implements propose.Completion.
func (req *request) OnResult(result engine.Result) {
	req.traceSpan.EndWithResult(result)
	if !req.claimReply() {
		return
	}
	switch r := result.(type) {
	case *engine.Opened:
		req.bindAndReply(*r)
	case *engine.Rejected:
		req.reject(r)
	default:
		req.reply(protoconv.Response(result))
	}
}

// OnFailure implements propose.Completion.
func (req *request) OnFailure(err error) {
	if req.claimReply() {
		req.fail(req.server.problemFromError(err))
	}
}
