package serve

import (
	"fmt"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// addWriteAdvice says where to store a value whose write is blocked by a lock on another path. Acquiring the
// lock first is not advised, because that would also block the other locks, such as new members of a group.
// The rejection must already be redacted.
func (req *request) addWriteAdvice(rejection *lockstepv1.Rejection) {
	write, isWrite := req.command.(*engine.SetValue)
	if !isWrite || rejection.GetHolder() == nil {
		return
	}
	upper := rejection.GetHolder().GetPath()
	if upper == write.Path {
		rejection.Detail += ": only its exclusive holder can write the value"
		return
	}
	if lockpath.IsAncestor(write.Path, upper) {
		upper = write.Path
	}
	rejection.Detail += fmt.Sprintf(
		", because a write conflicts with the locks above and below its path: store the value at a sibling path, such as %s-config", upper)
}
