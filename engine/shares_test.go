package engine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// shared returns an engine with an operator and several teams, each with full access to its own namespace.
func shared(t *testing.T) *trial {
	t.Helper()
	tr := newTrial(t, func(l *Limits) { l.Locks, l.ValueBytes, l.Sessions = 256, 4096, 4096 })
	tr.fine(tr.do(&SetACL{Request: tr.request(1), ACL: authz.List{Rules: []authz.Rule{
		{Principal: "p", Path: "/", Permissions: authz.Admin},
		{Principal: "a", Path: "/a", Permissions: authz.Admin},
		{Principal: "b", Path: "/b", Permissions: authz.Admin},
		{Principal: "c*", Path: "/c", Permissions: authz.Admin},
	}}}))
	return tr
}

func (tr *trial) open(principal string) SessionID {
	tr.Helper()
	next := openOf(0)
	next.Principal, next.SecretHash[1], next.SecretHash[2], next.SecretHash[3] = principal, byte(tr.lastSession), byte(tr.lastSession>>8), 1
	opened := tr.do(next)
	require.IsType(tr, &Opened{}, opened)
	return opened.(*Opened).Session
}

// A team that exhausts its share of a resource remains charged for it, and capacity remains for other
// teams and operators.
func TestPrincipalCannotExhaustLimits(t *testing.T) {
	searchesLong(t)
	for name, c := range map[string]struct {
		// fill consumes more of the resource from a new session.
		fill  func(tr *trial, s SessionID, path string) Result
		limit string
	}{
		"persistent locks": {func(tr *trial, s SessionID, path string) Result {
			r := tr.do(&Acquire{Request: tr.request(s), Owner: 1, Path: path, Mode: Exclusive, Persistent: true})
			tr.do(&EndSession{tr.request(s)})
			return r
		}, limitLocks},
		"lock delays": {func(tr *trial, s SessionID, path string) Result {
			r := tr.do(&Acquire{Request: tr.request(s), Owner: 1, Path: path, Mode: Exclusive, LockDelay: time.Hour})
			tr.do(&ExpireSession{Term: 1, Session: s})
			return r
		}, limitLocks},
		"values": {func(tr *trial, s SessionID, path string) Result {
			return tr.do(&SetValue{Request: tr.request(s), Path: path, Data: "v"})
		}, limitLocks},
		"large values": {func(tr *trial, s SessionID, path string) Result {
			return tr.do(&SetValue{Request: tr.request(s), Path: path, Data: strings.Repeat("v", 100)})
		}, limitValues},
		"deep paths": {func(tr *trial, s SessionID, path string) Result {
			return tr.do(&Acquire{Request: tr.request(s), Owner: 1, Path: path + "/c/d", Mode: Exclusive})
		}, limitLocks},
		"rules": {func(tr *trial, s SessionID, path string) Result {
			tr.do(&SetRules{Request: tr.request(s), Path: path[:2], Hierarchy: Off})
			var last Result
			for i := range 10 {
				last = tr.do(&SetRules{Request: tr.request(s), Path: fmt.Sprintf("%s/%d", path, i), Policy: Priority})
			}
			return last
		}, limitRules},
		"waiting requests": {func(tr *trial, s SessionID, path string) Result {
			tr.do(&Acquire{Request: tr.request(s), Owner: 1, Path: path[:2], Mode: Exclusive})
			return tr.do(&Acquire{Request: tr.request(s), Owner: 2, Path: path[:2], Mode: Exclusive, Wait: WaitForever})
		}, limitMemory},
		"unfetched outcomes": {func(tr *trial, s SessionID, path string) Result {
			tr.do(&Acquire{Request: tr.request(s), Owner: 1, Path: path[:2], Mode: Exclusive})
			var last Result
			for range 16 {
				last = tr.do(&Acquire{
					Request: tr.request(s), Owner: 2, Path: path[:2], Mode: Exclusive, Wait: WaitForever,
				})
				if last.kept() == new(Rejected).kept() {
					break
				}
				tr.do(&Cancel{Request: tr.request(s), TargetSequence: tr.sequence[s] - 1})
			}
			return last
		}, limitMemory},
		"unfetched long responses": {func(tr *trial, s SessionID, path string) Result {
			c := &Acquire{Request: tr.request(s), Owner: 1, Path: path, Mode: Shared, Hold: time.Millisecond}
			for i := range 9 {
				c.AdditionalLocks = append(c.AdditionalLocks, LockRequest{Path: fmt.Sprintf("%s/%d", path, i), Mode: Shared})
			}
			c.AckedThrough = 0
			r := tr.do(c)
			tr.at(time.Duration(tr.Time())+time.Second, &Tick{Term: 1})
			return r
		}, limitMemory},
	} {
		t.Run(name, func(t *testing.T) {
			tr := shared(t)
			before := tr.UsageOf("a")
			n := 0
			for ; ; n++ {
				if r, rejected := c.fill(tr, tr.open("a"), fmt.Sprintf("/a/%03d", n)).(*Rejected); rejected {
					require.Equal(t, c.limit+perPrincipal, r.Limit)
					break
				}
				require.Less(t, n, 1000, "%v", tr.UsageOf("a"))
			}
			require.Positive(t, n)
			for i := range max(1, n/16) {
				tr.fine(c.fill(tr, tr.open("b"), fmt.Sprintf("/b/%03d", i)))
			}
			for full := false; !full; n++ { // other principals use up the remaining capacity
				_, full = c.fill(tr, tr.open(fmt.Sprint("c", n)), fmt.Sprintf("/c/%03d", n)).(*Rejected)
				require.Less(t, n, 1000)
			}
			tr.fine(c.fill(tr, tr.open("p"), "/p/1"))

			assert.NotEqual(t, before, tr.UsageOf("a"))
			tr.cleanUp("a")
			assert.Equal(t, before, tr.UsageOf("a"))
			tr.fine(c.fill(tr, tr.open("a"), "/a/again"))
		})
	}
}

// cleanUp releases all of a principal's resources, including leftovers.
func (tr *trial) cleanUp(principal string) {
	for s := range tr.View().Sessions(0) {
		if s.Principal == principal {
			tr.do(&ExpireSession{Term: 1, Session: s.ID})
		}
	}
	operator := tr.open("p")
	for l, who := range tr.View().For("p").Orphans("/", OrphanedResource{}) {
		if who != principal {
			continue
		}
		switch l.Kind {
		case OrphanedGrant:
			tr.fine(tr.do(&Revoke{Request: tr.request(operator), Path: l.Path, Token: l.Token}))
		case OrphanedValue:
			tr.fine(tr.do(&SetValue{Request: tr.request(operator), Path: l.Path}))
		case OrphanedRules:
			tr.fine(tr.do(&SetRules{Request: tr.request(operator), Path: l.Path, Hierarchy: Unset}))
		case OrphanedDelay: // expires automatically
		}
	}
	tr.at(time.Duration(tr.Time())+MaxDelay, &Tick{Term: 1})
	for cow.Len(&tr.ending)+cow.Len(&tr.due) > 0 {
		tr.do(&Tick{Term: 1})
	}
}

// The number of queues per request is limited so that one request cannot stall the engine.
func TestLimitQueuesPerRequest(t *testing.T) {
	tr := newTrial(t, nil)
	ask := func(locks int) Result {
		requested, s := deepest(locks), tr.open("p")
		defer tr.do(&ExpireSession{Term: 1, Session: s})
		return tr.do(&Acquire{Request: tr.request(s), Owner: 1, Path: requested[0].Path, Mode: Shared, AdditionalLocks: requested[1:]})
	}
	tr.fine(ask(8))
	rejected := ask(9).(*Rejected)
	assert.Equal(t, limitPlaces, rejected.Limit)
	assert.Contains(t, rejected.Detail, "request fewer")
	assert.Zero(t, rejected.RetryAfter)
}
