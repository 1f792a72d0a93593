package lockstepv1

// MaxChangeMemberAttempts is how many times a caller sends a ChangeMember request with a fresh version
// before it gives up. The leader changes the version several times while a node is joining.
const MaxChangeMemberAttempts = 10

// SetPreconditions makes the change conditional on a member list, so that it is safe to retry.
func (x *ChangeMember) SetPreconditions(list *MemberList) {
	x.Version, x.ExpectedDiskId = list.GetVersion(), ""
	for _, m := range list.GetMembers() {
		if m.GetMember().GetNode() == x.GetNode() {
			x.ExpectedDiskId = m.GetDiskId()
		}
	}
}
