package protoconv_test

import (
	"testing"
	"time"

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

func TestRetryIsSuggestedOnlyForLimitsThatClearWithTime(t *testing.T) {
	for limit, want := range map[string]time.Duration{
		"sessions": time.Second, "waiting leases per principal": time.Second, "rate limiters": time.Second,
		"bytes of values": 0, "bytes of values per principal": 0, "paths with custom rules": 0, "run records": 0,
		"locks held per session": 0, "acquisitions per grant": 0, "values affected by a hierarchy change": 0,
	} {
		frame := protoconv.Response(&engine.Rejected{Reason: engine.ReasonResourceExhausted, Limit: limit, RetryAfter: time.Second})
		assert.EqualValues(t, want, frame.GetRejection().GetRetryAfterNs(), limit)
	}
}
