package serve

import (
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/rights"
	"lockstep/nodes/group/expiry"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/wire"
)

// translate returns the request's command.
func (q *request) translate() engine.Command {
	c := wire.Command(q.frame)
	switch c := c.(type) {
	case *engine.OpenSession:
		c.SecretHash, c.Principal = hashSecret(q.frame.GetOpenSession().GetSecret()), q.Principal()
	case *engine.TakeOver:
		c.SecretHash, c.Principal = hashSecret(q.frame.GetTakeOverSession().GetSecret()), q.Principal()
	case *engine.AcquireLease:
		c.SecretHash, c.Principal = q.leaseHash(), q.Principal()
	case *engine.ExtendLease:
		c.SecretHash, c.Principal = q.leaseHash(), q.Principal()
	case *engine.ReleaseLease:
		c.SecretHash, c.Principal = q.leaseHash(), q.Principal()
	case *engine.ChangeKeys:
		c.SecretHash, c.Principal, q.polls = q.keysHash(), q.Principal(), q.frame.GetChangeKeys().GetPolls()
	}
	return c
}

// byEngine answers with the engine's result for the request's command. The engine recognises a repeated command by its
// session and sequence, and returns the first result again.
func byEngine(q *request) {
	if q.row.since != 0 && q.server.level() < q.row.since {
		q.runAsync(func() {
			if q.checkSupported(q.command.Kind()) {
				_ = q.propose()
			}
		})
	} else if errors.Is(q.propose(), propose.ErrFull) {
		q.pause = pauseAfterRefusal
	}
}

func (s *Server) level() (level engine.Level) {
	s.replica.Read(func(e *engine.Engine) { level = e.Level() })
	return level
}

// propose submits the command to the leadership. If it returns an error, it has already reported it to the client.
func (q *request) propose() error { return q.proposeFor(q) }

func (q *request) proposeFor(done propose.Completion) error {
	from := propose.Caller{Principal: q.Principal(), Relay: q.conn.key.node, Quota: q.conn.lookUp(q.server).quota.Requests}
	from.Exhausted = from.Quota > 0 && q.server.limiter.exhausted(from.Principal, from.Quota, q.server.clocks.Mono.Now())
	q.expect()
	err := q.leadership.Submit(q.ctx, from, q.command, done)
	if err != nil {
		done.Failed(err)
	}
	return err
}

var _ propose.Completion = (*request)(nil)

// Decided implements propose.Completion.
func (q *request) Decided(result engine.Result) {
	if !q.claimReply() {
		return
	}
	switch r := result.(type) {
	case *engine.Opened:
		opened := *r
		q.bindAndReply(r.Session, r.Incarnation, &opened, &opened.Position)
	case *engine.TakenOver:
		q.takenOver(r)
	case *engine.Refused:
		q.refuse(r)
	default: // other results bind no session
		q.reply(wire.Answer(result))
	}
}

// Failed implements propose.Completion.
func (q *request) Failed(err error) {
	if q.claimReply() {
		q.fail(q.server.problem(err))
	}
}

// takenOver replies to a take-over only after it counts as a heartbeat. The client considers the
// session valid from the reply on, but an earlier decision to expire the session may follow the
// take-over in the log.
func (q *request) takenOver(r *engine.TakenOver) {
	id := q.command.(*engine.TakeOver).Session
	done := func(state expiry.State, err error) {
		if err != nil || state != expiry.Fine {
			q.Failed(propose.ErrUnknown) // whatever the error: the take-over is in the log
			return
		}
		taken := *r
		q.bindAndReply(id, r.Incarnation, &taken, &taken.Position)
	}
	q.leadership.Heartbeat([]engine.SessionID{id}, []leadership.HeartbeatDone{done})
}

// setACL proposes an access control list, if all members are known to understand it, and if none would be cut off.
func setACL(q *request) {
	q.runAsync(func() {
		c := q.command.(*engine.SetACL)
		bounds := slices.ContainsFunc(c.List.Quotas, func(quota rights.Quota) bool { return quota.PriorityBelow != 0 })
		// Programs that know the first level also know bounds on priorities.
		if bounds && q.server.level() < engine.LevelShares && !q.checkSupported(engine.KindRaiseLevel) {
			return
		}
		if len(c.List.Passwords) > 0 && q.server.level() < engine.LevelLeases && !q.checkSupported(engine.KindAcquireLease) {
			return
		}
		if !c.Sure && len(c.List.Revoked) > 0 {
			if why := q.server.operators.CutsOff(q.ctx, &c.List); why != "" {
				q.refuse(&engine.Refused{Reason: engine.ReasonLockout, Detail: why})
				return
			}
		}
		_ = q.propose()
	})
}

// checkSupported reports whether all members know a kind of command. Otherwise it tells the caller.
func (q *request) checkSupported(kind engine.CommandKind) bool {
	err := q.server.operators.Understood(q.ctx, kind)
	if old := new(OldMemberError); errors.As(err, &old) {
		q.fail(wire.Problem(lockstepv1.Code_CODE_VERSION, "not all members understand this yet: %v", old))
	} else if err != nil {
		q.Failed(err)
	}
	return err == nil
}
