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

// translate converts the request to an engine command. It also validates the fields that it hashes or
// normalizes.
func (q *request) translate() (c engine.Command, err error) {
	c = protoconv.Command(q.frame)
	switch c := c.(type) {
	case *engine.OpenSession:
		c.SecretHash, c.Principal = hashSecret(q.frame.GetOpenSession().GetSecret()), q.Principal()
	case *engine.AcquireLease:
		c.SecretHash, c.Principal = q.leaseHash(), q.Principal()
	case *engine.ExtendLease:
		c.SecretHash, c.Principal = q.leaseHash(), q.Principal()
	case *engine.ReleaseLease:
		c.SecretHash, c.Principal = q.leaseHash(), q.Principal()
	case *engine.InitRoutes:
		c.Cluster = q.server.id.Cluster
	case *engine.ActivateCluster:
		c.Token = engine.MaxTokenAt(q.server.clocks.Wall())
		err = checkTokenBound(c)
	case *engine.ChangeKeys:
		c.SecretHash, c.Principal = q.keysHash(), q.Principal()
		q.polls = q.frame.GetChangeKeys().GetIsPolling()
		q.attempted = attemptedKeys(q.frame.GetChangeKeys())
	case *engine.TakePermits:
		id := q.frame.GetTakePermits().GetRequestId()
		c.Principal = q.Principal()
		c.RequestHash = protoconv.RequestHash(c.Principal, id, c.Limits...)
		err = checkRandom("request ID", id)
	case *engine.ResetLimiter:
		id := q.frame.GetResetLimiter().GetRequestId()
		c.Principal = q.Principal()
		limit := engine.RateLimit{Path: c.Path, Key: c.Key, Period: time.Duration(c.PeriodMs) * time.Millisecond}
		c.RequestHash = protoconv.RequestHash(c.Principal, id, limit)
		err = checkRandom("request ID", id)
	case *engine.StartRun:
		c.Principal = q.Principal()
		c.StartTime = q.server.clocks.Wall().UTC().Format(startTimeFormat)
		run, runErr := q.resolveRun(q.frame.GetStartRun())
		c.ID = run.ID
		err = cmp.Or(runErr, checkRandom("nonce", q.frame.GetStartRun().GetNonce()))
	case *engine.FinishRun:
		c.Principal = q.Principal()
		c.ID, err = normalizeStoredID(c.ID)
		err = cmp.Or(err, checkRandom("nonce", q.frame.GetFinishRun().GetNonce()))
	case *engine.DeleteRun:
		c.Principal = q.Principal()
		c.ID, err = normalizeStoredID(c.ID)
	}
	return c, err
}

// runCommand proposes the command and replies with the engine's result. The engine deduplicates
// retries by session and sequence number.
func runCommand(q *request) {
	if errors.Is(q.propose(), propose.ErrFull) {
		q.pause = pauseAfterRejection
	}
}

// propose submits the command to Raft. Any error it returns has already been sent to the client.
func (q *request) propose() error { return q.proposeFor(q) }

func (q *request) proposeFor(done propose.Completion) error {
	from := propose.Caller{Principal: q.Principal(), Quota: q.conn.lookUp(q.server).quota.Requests, Batch: q.span.Batch(), Access: q}
	from.Origin = replica.Origin{Relay: q.conn.key.node, Address: q.conn.client.Address, Credential: q.conn.client.Serial}
	from.Exhausted = from.Quota > 0 && q.server.limiter.exhausted(from.Principal, from.Quota, q.server.clocks.Mono.Now())
	q.expect()
	err := q.leadership.Submit(q.ctx, from, q.command, done)
	if err != nil {
		done.Failed(err)
	}
	return err
}

var (
	_ propose.Access     = (*request)(nil)
	_ propose.Completion = (*request)(nil)
)

// IsRevoked implements propose.Access.
func (q *request) IsRevoked() bool { return q.conn.lookUp(q.server).revoked != nil }

// Decided implements propose.Completion.
func (q *request) Decided(result engine.Result) {
	q.span.Decided(result)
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

// Failed implements propose.Completion.
func (q *request) Failed(err error) {
	if q.claimReply() {
		q.fail(q.server.problem(err))
	}
}
