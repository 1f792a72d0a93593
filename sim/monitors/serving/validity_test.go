package serving

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/transport/clocks"
)

// A client relies on a grant of /a that was issued in entry 1 and revoked in entry 2.
func TestRevokedGrantIsInvalidUnlessHolderYields(t *testing.T) {
	const session, token = 7, 9
	yielding := func(session uint64, path string) history.Call {
		return history.Call{Session: session, Path: path, YieldDelay: time.Second}
	}
	multiLock := yielding(session, "/b")
	multiLock.AdditionalLocks = history.ListOf(history.LockRequest{Path: "/a"})
	for name, c := range map[string]struct {
		call                    history.Call
		seenIndex, renewalIndex uint64
		want                    []Rule
	}{
		"revocation not yet seen":       {history.Call{}, 1, 1, nil},
		"revocation seen":               {history.Call{}, 2, 1, []Rule{ruleClientGrantsMatchLog}},
		"renewed after the revocation":  {history.Call{}, 1, 2, []Rule{ruleValidityRequiresHeartbeat}},
		"holder yields":                 {yielding(session, "/a"), 2, 2, nil},
		"yields in the default session": {yielding(0, "/a"), 2, 2, nil},
		"yields several locks":          {multiLock, 2, 2, nil},
		"another session yields":        {yielding(session+1, "/a"), 2, 1, []Rule{ruleClientGrantsMatchLog}},
		"another lock yields":           {yielding(session, "/b"), 2, 1, []Rule{ruleClientGrantsMatchLog}},
	} {
		t.Run(name, func(t *testing.T) {
			var violated []Rule
			m := New(func(r Rule, ok bool, _ string, _ ...any) bool {
				if !ok {
					violated = append(violated, r)
				}
				return ok
			})
			m.RegisterClient("c1", clocks.Clocks{Boot: func() bootTime { return 2 * time.Second }})
			m.log.updateLoggedGrant(&engine.Event{Kind: engine.EventGranted, Token: token, Position: engine.Position{Index: 1}})
			m.log.updateLoggedGrant(&engine.Event{
				Kind: engine.EventRevoking, Token: token, Position: engine.Position{Index: 2}, RevocationNumber: 1,
			})
			s := newClientSession(m.clients["c1"], session)
			s.grantUpdatePosition = engine.Position{Index: 2}
			s.maxSeenPosition, s.seenPositionUpdatedAt = engine.Position{Index: c.seenIndex}, time.Second
			s.renewals = []sessionRenewal{{time.Second, 5 * time.Second, engine.Position{Index: c.renewalIndex}}}
			m.clientSessions[session] = s
			m.ObserveEvent(c.call)
			m.ObserveEvent(history.ValidityCheck{
				Client: "c1", Session: session, Path: "/a", Token: token, Held: true, ValidFor: time.Second,
			})
			assert.Equal(t, c.want, violated)
		})
	}
}
