package serve

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

func TestEveryEventTypeIsHandled(t *testing.T) {
	unsent := slices.Concat(
		[]engine.EventKind{ // the response to the session's request reports these
			engine.EventSessionOpened, engine.EventQueued, engine.EventReentered, engine.EventReentryReleased, engine.EventValueSet,
			engine.EventValueCleared, engine.EventRulesSet, engine.EventACLSet, engine.EventRoutesSet, engine.EventExtended,
		},
		[]engine.EventKind{0, engine.EventLeadershipBegan, engine.EventDelayStarted, engine.EventDelayEnded}, // not session-specific
	)
	for number, name := range lockstepv1.EventKind_name {
		kind := engine.EventKind(number)
		assert.NotEqual(t, slices.Contains(unsent, kind), eventNeedsPush(&engine.Event{Kind: kind, Waiter: 1}),
			"decide whether sessions get %s", name)
	}
}

func TestMultiLockWaitResultIsSentOnce(t *testing.T) {
	assert.True(t, eventNeedsPush(&engine.Event{Kind: engine.EventWaitEnded, Reason: engine.EndWaitTimedOut}))
	assert.False(t, eventNeedsPush(&engine.Event{Kind: engine.EventWaitEnded, Reason: engine.EndWaitTimedOut, IsAdditionalLock: true}))
}
