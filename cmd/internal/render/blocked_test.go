package render

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
	"lockstep/client/inspect"
)

func TestFormatBlockedReason(t *testing.T) {
	for _, c := range []struct {
		name            string
		order           inspect.Blocker
		additionalLocks []client.LockRequest
		want            string
	}{
		{"nothing", inspect.Blocker{}, nil, ""},
		{"a holder", inspect.Blocker{Path: "/a/b", Holder: newTestGrant("/a/b", 7, nil)}, nil, ", which build@host has held for 1m"},
		{"a lock above", inspect.Blocker{Path: "/a", Holder: newTestGrant("/a", 7, nil)}, nil, ", because build@host has held /a for 1m"},
		{
			"one of several locks",
			inspect.Blocker{Path: "/a/b", Holder: newTestGrant("/a/b", 7, nil)},
			[]client.LockRequest{{Path: "/c"}},
			", because build@host has held /a/b for 1m",
		},
		{
			"left behind",
			inspect.Blocker{Path: "/a/b", Holder: newTestGrant("/a/b", 0, nil)},
			nil,
			", which has been locked for 1m by a command that failed; check for incomplete work, then run: lockstep release /a/b --force",
		},
		{
			"left behind above",
			inspect.Blocker{Path: "/a", Holder: newTestGrant("/a", 0, nil)},
			nil,
			", because /a has been locked for 1m by a command that failed; check for incomplete work, then run: lockstep release /a --force",
		},
		{"who came first", inspect.Blocker{Path: "/a/b", WaiterAhead: &client.WaiterInfo{Session: 7}}, nil, ", behind build@host"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := inspect.ExplainedWaiter{
				WaiterInfo: client.WaiterInfo{Path: "/a/b", AdditionalLocks: c.additionalLocks}, Blockers: []inspect.Blocker{c.order},
			}
			x := &inspect.Explanation{
				Lock: client.LockInfo{Path: "/a/b", Now: 100 * logTimeSecond}, Sessions: []inspect.SessionInfo{{Session: 7, Label: "build@host"}},
			}
			assert.Equal(t, c.want, FormatBlockedReason(x, &w))
		})
	}
}
