package serve

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
)

func TestFailedMembershipChangeReportsOutcome(t *testing.T) {
	s := &Server{raft: &fakeLeaderRaft{}, clusterInfo: joinedClusterStub{}}
	stopped := errors.Join(raftwire.ErrUnknownOutcome, raftwire.ErrStopped)
	for err, code := range map[error]lockstepv1.Code{
		raftwire.ErrNotLeader:        lockstepv1.Code_CODE_NO_LEADER,
		stopped:                      lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
		raftwire.ErrUnknownOutcome:   lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
		errors.New("no such member"): lockstepv1.Code_CODE_MEMBERSHIP_REJECTED,
	} {
		assert.Equal(t, code, s.membershipProblem(err).GetCode(), err)
	}
}
