package serve

import (
	"errors"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/raftwire"
)

// changeMember changes the members of the cluster, and then lists them.
func changeMember(q *request) {
	q.runAsync(func() {
		change := q.frame.GetChangeMember()
		made, err := q.server.members.ChangeMember(change)
		if made { // otherwise the request was repeated, or rejected
			what := formatChange(change)
			if errors.Is(err, raftwire.ErrUnknownOutcome) {
				what += ", which may not have taken effect"
			}
			q.server.note(audit.Record{
				Address: q.conn.client.Address, Credential: q.conn.client.Serial, Host: change.GetHost(),
				Action: audit.MembersChanged, Principal: q.Principal(), Client: change.GetClient(), Reason: what, Relay: q.conn.key.node,
			})
		}
		if err != nil {
			q.fail(q.server.membershipProblem(err))
			return
		}
		q.server.logger.Info("an operator changed the members",
			"change", change.GetChange(), "peer", change.GetNode(), "principal", q.Principal())
		if err := q.confirmed(); err != nil {
			q.Failed(err)
			return
		}
		listMembers(q)
	})
}

func listMembers(q *request) {
	list := q.server.members.ListMembers()
	if !q.operator() {
		for _, m := range list.GetMembers() {
			if m.GetDisk() != "" {
				m.Disk = hiddenDisk
			}
		}
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_MemberList{MemberList: list}})
}

// hiddenDisk replaces a disk's ID in answers to clients that are not operators, because nodes recognize each other by that ID.
const hiddenDisk = "hidden"

// membershipProblem translates the error of a failed membership change.
func (s *Server) membershipProblem(err error) *lockstepv1.Problem {
	switch {
	case errors.Is(err, raftwire.ErrNotLeader), errors.Is(err, raftwire.ErrStopped):
		return s.noLeader(lockstepv1.Code_CODE_NO_LEADER, err.Error())
	case errors.Is(err, raftwire.ErrUnknownOutcome):
		return s.noLeader(lockstepv1.Code_CODE_UNKNOWN_OUTCOME, err.Error())
	}
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_MEMBERSHIP, Detail: strings.TrimPrefix(err.Error(), "nodes: ")}
}
