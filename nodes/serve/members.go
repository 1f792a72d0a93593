package serve

import (
	"errors"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/raftwire"
)

func changeMember(q *request) {
	q.runAsync(func() {
		change := q.frame.GetChangeMember()
		changed, err := q.server.membership.ChangeMember(change)
		if changed { // false for retries and rejected requests
			what := formatMemberChange(change)
			if errors.Is(err, raftwire.ErrUnknownOutcome) {
				what += ", which may not have taken effect"
			}
			q.server.writeAuditRecord(audit.Record{
				Address: q.conn.peer.Address, Credential: q.conn.peer.CertSerial, Host: change.GetHost(),
				Action: audit.ActionMembersChanged, Principal: q.Principal(), Client: change.GetClientLabel(),
				Reason: what, RelayNode: q.conn.key.relayNode,
			})
		}
		if err != nil {
			q.fail(q.server.membershipProblem(err))
			return
		}
		q.server.logger.Info("applied membership change",
			"change", change.GetChange(), "peer", change.GetNode(), "principal", q.Principal())
		if err := q.awaitReadIndex(); err != nil {
			q.fail(q.server.problemWithLeader(lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
				"could not confirm the membership change, so it may have taken effect; run `lockstep members` to check"))
			return
		}
		listMembers(q)
	})
}

func initCluster(q *request) {
	if problem := q.server.membership.InitCluster(q.ctx); problem != nil {
		q.fail(problem)
		return
	}
	q.server.logger.Info("accepted request to create the cluster", "principal", q.Principal(), "address", q.conn.peer.Address)
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Done{Done: &lockstepv1.Done{}}})
}

func listMembers(q *request) {
	list := q.server.membership.ListMembers()
	if !q.isOperator() {
		for _, m := range list.GetMembers() {
			if m.GetDiskId() != "" {
				m.DiskId = redactedDiskID
			}
		}
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_MemberList{MemberList: list}})
}

// redactedDiskID is shown to non-operators in place of a disk ID, because nodes use those IDs to identify
// each other.
const redactedDiskID = "hidden"

func (s *Server) membershipProblem(err error) *lockstepv1.Problem {
	switch {
	case errors.Is(err, raftwire.ErrNotLeader):
		return s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, err.Error())
	case errors.Is(err, raftwire.ErrUnknownOutcome):
		return s.problemWithLeader(lockstepv1.Code_CODE_UNKNOWN_OUTCOME, err.Error())
	case errors.Is(err, raftwire.ErrMembersChanged):
		return &lockstepv1.Problem{
			Code:   lockstepv1.Code_CODE_MEMBERSHIP_CHANGED,
			Detail: "the members or the leader changed after the request was prepared; check `lockstep members` before you try again",
		}
	}
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_MEMBERSHIP_REJECTED, Detail: strings.TrimPrefix(err.Error(), "nodes: ")}
}
