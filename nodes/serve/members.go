package serve

import (
	"errors"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/raftwire"
)

func changeMember(req *request) {
	req.runAsync(func() {
		change := req.frame.GetChangeMember()
		changed, err := req.server.membership.ChangeMember(change)
		if changed { // false for retries and rejected requests
			what := formatMemberChange(change)
			if errors.Is(err, raftwire.ErrUnknownOutcome) {
				what += ", which may not have taken effect"
			}
			req.server.writeAuditRecord(audit.Record{
				Address: req.conn.peer.Address, Credential: req.conn.peer.Credential, Host: change.GetHost(),
				Action: audit.ActionMembersChanged, Principal: req.Principal(), Client: change.GetClientLabel(),
				Reason: what, RelayNode: req.conn.key.relayNode,
			})
		}
		if err != nil {
			req.fail(req.server.membershipProblem(err))
			return
		}
		req.server.logger.Info("applied membership change",
			"change", change.GetChange(), "peer", change.GetNode(), "principal", req.Principal())
		if err := req.awaitReadIndex(); err != nil {
			req.fail(req.server.problemWithLeader(lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
				"could not confirm the membership change, so it may have taken effect; run `lockstep members` to check"))
			return
		}
		listMembers(req)
	})
}

func initCluster(req *request) {
	if problem := req.server.membership.InitCluster(req.ctx); problem != nil {
		req.fail(problem)
		return
	}
	req.server.logger.Info("accepted request to create the cluster", "principal", req.Principal(), "address", req.conn.peer.Address)
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Done{Done: &lockstepv1.Done{}}})
}

func listMembers(req *request) {
	list := req.server.membership.ListMembers()
	if !req.isOperator() {
		for _, m := range list.GetMembers() {
			if m.GetDiskId() != "" {
				m.DiskId = redactedDiskID
			}
		}
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_MemberList{MemberList: list}})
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
