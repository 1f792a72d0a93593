package httpapi

import (
	"cmp"
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// changeMember executes a membership change. If the client sent no version, it uses the current one,
// so that the gateway can retry safely.
func (c *apiCall) changeMember(ctx context.Context, m *lockstepv1.ChangeMember) (*lockstepv1.ChangeMemberResponse, error) {
	hasVersion, disk := m.GetVersion().GetIndex() != 0, m.GetExpectedDiskId()
	for conflicts := 1; ; conflicts++ {
		if !hasVersion {
			current, err := c.send(ctx, newClientFrame(&lockstepv1.ListMembers{}))
			if err != nil {
				return nil, err
			}
			m.SetPreconditions(current.GetMemberList())
			m.ExpectedDiskId = cmp.Or(disk, m.GetExpectedDiskId())
		}
		// After a lost response, send reports an unknown outcome instead of a conflict.
		response, err := c.send(ctx, newClientFrame(m))
		if !hasVersion && problemCodeOf(err) == lockstepv1.Code_CODE_UNKNOWN_OUTCOME { // the usual advice is to retry
			return nil, newProblemError(lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
				"the change may have taken effect: check ListMembers before you try again, because the request has no version")
		}
		if hasVersion || problemCodeOf(err) != lockstepv1.Code_CODE_MEMBERSHIP_CHANGED || conflicts == lockstepv1.MaxChangeMemberAttempts {
			return &lockstepv1.ChangeMemberResponse{MemberList: response.GetMemberList()}, err
		}
	}
}
