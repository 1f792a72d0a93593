package serve

import (
	"errors"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/quorum"
)

const resourceExhaustedRetryDelay = 100 * time.Millisecond

func (s *Server) problemFromError(err error) *lockstepv1.Problem {
	switch {
	case errors.Is(err, propose.ErrUnknownOutcome):
		return s.problemWithLeader(lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
			"the leader changed while the request was in flight, so it may or may not take effect; retry with the same sequence number")
	case errors.Is(err, propose.ErrQueueFull), errors.Is(err, quorum.ErrQueueFull):
		return &lockstepv1.Problem{
			Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, RetryAfterNs: int64(resourceExhaustedRetryDelay),
			Detail: fmt.Sprintf("node %s has too many requests waiting; try again later", s.identity.Node),
		}
	case errors.Is(err, quorum.ErrNoQuorum):
		return &lockstepv1.Problem{
			Code: lockstepv1.Code_CODE_NO_QUORUM,
			Detail: fmt.Sprintf("no quorum: leader %s cannot reach a majority of the %d voters; start the nodes that are down",
				s.identity.Node, len(s.raft.Voters())),
		}
	case errors.Is(err, propose.ErrNotProposed), errors.Is(err, quorum.ErrLeadershipLost), errors.Is(err, leadership.ErrLeadershipLost):
		return s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, "this node is no longer the leader; try the new leader")
	default:
		return s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, err.Error())
	}
}

func resourceExhaustedProblem(err error) *lockstepv1.Problem {
	return &lockstepv1.Problem{
		Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, RetryAfterNs: int64(resourceExhaustedRetryDelay), Detail: err.Error(),
	}
}

func (s *Server) problemWithLeader(code lockstepv1.Code, detail string) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: code, Detail: detail, Leader: s.currentLeader()}
}

func invalidRequestProblem(format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_INVALID, Detail: fmt.Sprintf(format, args...)}
}

func sessionNotBoundProblem(id uint64) *lockstepv1.Problem {
	return &lockstepv1.Problem{
		Code:   lockstepv1.Code_CODE_NOT_BOUND,
		Detail: fmt.Sprintf("session %d is not bound on this connection: bind it with its secret first", id),
	}
}
