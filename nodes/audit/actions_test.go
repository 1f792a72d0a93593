package audit

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

func TestEveryEventKindIsAuditedOrExempt(t *testing.T) {
	// These events are not audited, because they do not change lock ownership or open or close a session.
	exempt := []engine.EventKind{
		0, engine.EventLeadershipBegan, engine.EventSessionJeopardy, engine.EventSessionAlive,
		engine.EventSessionDeleted, engine.EventQueued, engine.EventReentered, engine.EventReentryReleased, engine.EventWaitEnded,
		engine.EventDelayStarted, engine.EventDelayEnded, engine.EventExtended,
	}
	for number, name := range lockstepv1.EventKind_name {
		kind := engine.EventKind(number)
		assert.Equal(t, slices.Contains(exempt, kind), actionForEvent(kind, new(engine.Client)) == "",
			"decide whether the audit log records %s", name)
	}
}
