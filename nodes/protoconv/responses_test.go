package protoconv_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

func TestRejectionWithHolderKeepsItsAdviceUnlessHeld(t *testing.T) {
	for reason, want := range map[engine.Reason]string{
		engine.ReasonHeld:            "blocked by the lock on /a",
		engine.ReasonUpgradeConflict: "advice",
		engine.ReasonDeadlock:        "advice",
	} {
		frame := protoconv.Response(&engine.Rejected{Reason: reason, Detail: "advice", Holder: &engine.Grant{Path: "/a"}})
		assert.Equal(t, want, frame.GetRejection().GetDetail(), reason)
	}
}
