package leadership_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// An event that moves a session's deadline must reach the expiry table, or the session may expire early.
func TestAllDeadlineEventsAreHandled(t *testing.T) {
	handled := []engine.EventKind{
		engine.EventSessionOpened, engine.EventSessionExpired, engine.EventSessionEnded, engine.EventSessionDeleted,
	}
	others := []engine.EventKind{
		0, engine.EventLeadershipBegan, engine.EventSessionAlive, engine.EventSessionJeopardy,
		engine.EventQueued, engine.EventWaitEnded, engine.EventGranted, engine.EventReentered, engine.EventReentryReleased,
		engine.EventConverted, engine.EventExtended, engine.EventRevoking, engine.EventGrantEnded, engine.EventOrphaned,
		engine.EventDelayStarted, engine.EventDelayEnded, engine.EventValueSet, engine.EventValueCleared,
		engine.EventRulesSet, engine.EventACLSet,
		engine.EventRoutesSet,
	}
	for number, name := range lockstepv1.EventKind_name {
		kind := engine.EventKind(number)
		assert.NotEqual(t, slices.Contains(handled, kind), slices.Contains(others, kind),
			"decide whether Leadership.updateDeadlines needs %s", name)
	}
}
