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
func (re *request) toEngineCommand() (c engine.Command, err error) {
	c = protoconv.Command(re.frame)
	switch c := c.(type) {
	case *engine.OpenSession:
		c.SecretHash, c.Principal = hashSecret(re.frame.GetOpenSession().GetSecret()), re.Principal()
	case *engine.AcquireLease:
		c.SecretHash, c.Principal = re.leaseSecretHash(), re.Principal()
	case *engine.ExtendLease:
		c.SecretHash, c.Principal = re.leaseSecretHash(), re.Principal()
	case *engine.ReleaseLease:
		c.SecretHash, c.Principal = re.leaseSecretHash(), re.Principal()
	case *engine.InitRoutes:
		c.Cluster = re.server.identity.Cluster
	case *engine.ActivateCluster:
		c.Token = engine.MaxTokenAt(re.server.clocks.Wall())
		err = checkTokensWillIncrease(c)
	case *engine.ChangeKeys:
		c.SecretHash, c.Principal = re.keysSecretHash(), re.Principal()
		re.isLockPolling = re.frame.GetChangeKeys().GetIsPolling()
		re.attemptedKeys = attemptedKeys(re.frame.GetChangeKeys())
	case *engine.TakePermits:
		id := re.frame.GetTakePermits().GetRequestId()
		c.Principal = re.Principal()
		c.RequestHash = protoconv.RequestHash(c.Principal, id, c.Limits...)
		err = checkRandomIDLength("request ID", id)
	case *engine.ResetLimiter:
		id := re.frame.GetResetLimiter().GetRequestId()
		c.Principal = re.Principal()
		limit := engine.RateLimit{Path: c.Path, Key: c.Key, Period: time.Duration(c.PeriodMs) * time.Millisecond}
		c.RequestHash = protoconv.RequestHash(c.Principal, id, limit)
		err = checkRandomIDLength("request ID", id)
	case *engine.StartRun:
		c.Principal = re.Principal()
		c.StartTime = re.server.clocks.Wall().UTC().Format(startTimeFormat)
		run, runErr := re.resolveJobRun(re.frame.GetStartRun())
		c.ID = run.ID
		err = cmp.Or(runErr, checkRandomIDLength("nonce", re.frame.GetStartRun().GetNonce()))
	case *engine.FinishRun:
		c.Principal = re.Principal()
		c.ID, err = normalizeStoredJobRunID(c.ID)
		err = cmp.Or(err, checkRandomIDLength("nonce", re.frame.GetFinishRun().GetNonce()))
	case *engine.DeleteRun:
		c.Principal = re.Principal()
		c.ID, err = normalizeStoredJobRunID(c.ID)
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
func (re *request) proposeCommand() error { return re.proposeWithCompletion(re) }

func (re *request) proposeWithCompletion(done propose.Completion) error {
	caller := propose.Caller{
		Principal: re.Principal(), RateQuota: re.conn.currentAccess(re.server).quota.Requests,
		BatchInfo: re.traceSpan.BatchInfo(), RevocationChecker: re,
	}
	caller.CommandOrigin = replica.CommandOrigin{
		RelayNode: re.conn.key.relayNode, ClientAddress: re.conn.peer.Address, Credential: re.conn.peer.CertSerial,
	}
	caller.IsThrottled = caller.RateQuota > 0 &&
		re.server.quotaLimiter.isNearlyExhausted(caller.Principal, caller.RateQuota, re.server.clocks.Mono.Now())
	re.registerInFlight()
	err := re.leadership.Submit(re.ctx, caller, re.command, done)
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
func (re *request) IsRevoked() bool { return re.conn.currentAccess(re.server).revocationErr != nil }

// OnResult implements propose.Completion.
func (re *request) OnResult(result engine.Result) {
	re.traceSpan.EndWithResult(result)
	if !re.claimReply() {
		return
	}
	switch r := result.(type) {
	case *engine.Opened:
		re.bindAndReply(*r)
	case *engine.Rejected:
		re.reject(r)
	default:
		re.reply(protoconv.Response(result))
	}
}

// OnFailure implements propose.Completion.
func (re *request) OnFailure(err error) {
	if re.claimReply() {
		re.fail(re.server.problemFromError(err))
	}
}
