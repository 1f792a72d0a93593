package protoconv_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// The engine's enums must have the same numeric values as their protobuf counterparts.
func TestEngineEnumsMatchProtobuf(t *testing.T) {
	assert.EqualValues(t, lockstepv1.Mode_MODE_INTENT_SHARED, engine.IntentShared)
	assert.EqualValues(t, lockstepv1.Mode_MODE_INTENT_EXCLUSIVE, engine.IntentExclusive)
	assert.EqualValues(t, lockstepv1.Mode_MODE_SHARED, engine.Shared)
	assert.EqualValues(t, lockstepv1.Mode_MODE_SHARED_INTENT_EXCLUSIVE, engine.SharedIntentExclusive)
	assert.EqualValues(t, lockstepv1.Mode_MODE_EXCLUSIVE, engine.Exclusive)
	assert.EqualValues(t, lockstepv1.EventKind_EVENT_KIND_LEADERSHIP_BEGAN, engine.EventLeadershipBegan)
	assert.EqualValues(t, lockstepv1.EventKind_EVENT_KIND_GRANTED, engine.EventGranted)
	assert.EqualValues(t, lockstepv1.EventKind_EVENT_KIND_DELAY_ENDED, engine.EventDelayEnded)
	assert.EqualValues(t, lockstepv1.EventKind_EVENT_KIND_CONVERTED, engine.EventConverted)
	assert.EqualValues(t, lockstepv1.EventKind_EVENT_KIND_VALUE_CLEARED, engine.EventValueCleared)
	assert.EqualValues(t, lockstepv1.Reason_REASON_NOT_EXCLUSIVE, engine.ReasonNotExclusive)
	assert.EqualValues(t, lockstepv1.EndReason_END_REASON_GRANT_GONE, engine.EndGrantGone)
	assert.EqualValues(t, lockstepv1.EventKind_EVENT_KIND_REVOKING, engine.EventRevoking)
	assert.EqualValues(t, lockstepv1.EndReason_END_REASON_REVOKED, engine.EndRevoked)
	assert.EqualValues(t, lockstepv1.EndReason_END_REASON_BROKEN, engine.EndBroken)
	assert.EqualValues(t, lockstepv1.EndReason_END_REASON_WOUNDED, engine.EndWounded)
	assert.EqualValues(t, lockstepv1.DeadlockScheme_DEADLOCK_SCHEME_WOUND_WAIT, engine.SchemeWoundWait)
	assert.EqualValues(t, lockstepv1.Reason_REASON_FORBIDDEN, engine.ReasonForbidden)
	assert.EqualValues(t, lockstepv1.Reason_REASON_QUOTA, engine.ReasonQuota)
	assert.EqualValues(t, lockstepv1.EndReason_END_REASON_FORBIDDEN, engine.EndForbidden)
	assert.EqualValues(t, lockstepv1.EventKind_EVENT_KIND_ACL_SET, engine.EventACLSet)
	assert.EqualValues(t, lockstepv1.Reason_REASON_REVOKED, engine.ReasonRevoked)
	assert.EqualValues(t, lockstepv1.Reason_REASON_UPGRADE_CONFLICT, engine.ReasonUpgradeConflict)
	assert.EqualValues(t, lockstepv1.EndReason_END_REASON_RELEASED, engine.EndReleased)
	assert.EqualValues(t, lockstepv1.EndReason_END_REASON_CANCELLED, engine.EndCancelled)
	assert.EqualValues(t, lockstepv1.Reason_REASON_SESSION_UNKNOWN, engine.ReasonSessionUnknown)
	assert.EqualValues(t, lockstepv1.Reason_REASON_STALE_TERM, engine.ReasonStaleTerm)
	assert.EqualValues(t, lockstepv1.SessionStateKind_SESSION_STATE_KIND_EXPIRED, engine.SessionExpired)
	assert.EqualValues(t, lockstepv1.Cancelled_OUTCOME_ENDED, engine.WasEnded)
	assert.EqualValues(t, lockstepv1.Cancelled_OUTCOME_LOST, engine.WasLost)
}

func TestLockStates(t *testing.T) {
	for name, c := range map[string]struct {
		lock engine.LockInfo
		want lockstepv1.LockState
	}{
		"nobody":                {engine.LockInfo{}, lockstepv1.LockState_LOCK_STATE_FREE},
		"held":                  {engine.LockInfo{Holders: make([]engine.Grant, 1)}, lockstepv1.LockState_LOCK_STATE_HELD},
		"held and waited for":   {engine.LockInfo{Holders: make([]engine.Grant, 1), Waiters: 2}, lockstepv1.LockState_LOCK_STATE_HELD},
		"only waited for":       {engine.LockInfo{Waiters: 2}, lockstepv1.LockState_LOCK_STATE_QUEUED},
		"closed and waited for": {engine.LockInfo{LockDelays: make([]engine.LockDelay, 1), Waiters: 2}, lockstepv1.LockState_LOCK_STATE_DELAYED},
		"closed":                {engine.LockInfo{LockDelays: make([]engine.LockDelay, 1)}, lockstepv1.LockState_LOCK_STATE_DELAYED},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, c.want, protoconv.Lock(&c.lock, 0, func(engine.SessionID) bool { return false }).GetState())
		})
	}
}
