package serve

import (
	"errors"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/raftwire"
)

// membership makes the requested membership change, if any, and then lists the members of the
// cluster.
func (o *opsStream) membership(t *leadership.Leadership, f *lockstepv1.ClientFrame) {
	if change := f.GetChangeMember(); change != nil {
		made, err := o.server.members.ChangeMember(change)
		if made { // otherwise the request was repeated, or refused
			what := described(change)
			if errors.Is(err, raftwire.ErrUnknownOutcome) {
				what += ", which may not have taken effect"
			}
			o.server.note(audit.Record{Action: audit.MembersChanged, Principal: o.conn.key.principal, Client: change.GetClient(), Reason: what, Relay: o.conn.key.node})
		}
		if err != nil {
			o.problem(f.GetId(), o.server.unchanged(err))
			return
		}
		o.server.logger.Info("an operator changed the members", "change", change.GetChange(), "peer", change.GetNode(), "principal", o.conn.key.principal)
	}
	if err := o.confirmed(t); err != nil {
		o.problem(f.GetId(), o.server.problem(err))
		return
	}
	list := o.server.members.ListMembers()
	if !o.server.operators.Operator(o.conn.key.principal) {
		for _, m := range list.GetMembers() {
			if m.GetDisk() != "" {
				m.Disk = hiddenDisk
			}
		}
	}
	o.send(&lockstepv1.NodeFrame{Id: f.GetId(), Body: &lockstepv1.NodeFrame_MemberList{MemberList: list}})
}

// hiddenDisk takes the place of a disk's ID in answers to clients that are no operators. By the ID, nodes recognise each
// other.
const hiddenDisk = "hidden"

// unchanged translates the error of a failed membership change.
func (s *Server) unchanged(err error) *lockstepv1.Problem {
	switch {
	case errors.Is(err, raftwire.ErrNotLeader), errors.Is(err, raftwire.ErrStopped):
		return s.noLeader(lockstepv1.Code_CODE_NO_LEADER, err.Error())
	case errors.Is(err, raftwire.ErrUnknownOutcome):
		return s.noLeader(lockstepv1.Code_CODE_UNKNOWN_OUTCOME, err.Error())
	}
	_, detail, _ := strings.Cut(err.Error(), ": ") // without the package's name
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_MEMBERSHIP, Detail: detail}
}
