package render

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
)

func TestBlocked(t *testing.T) {
	for _, c := range []struct {
		name string
		by   client.Blocker
		and  []client.LockRequest
		want string
	}{
		{"nothing", client.Blocker{}, nil, ""},
		{"a holder", client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, nil)}, nil, ", which build@host has held for 1m"},
		{"a lock above", client.Blocker{Path: "/a", Holder: holder("/a", 7, nil)}, nil, ", because build@host has held /a for 1m"},
		{
			"one of several locks",
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, nil)},
			[]client.LockRequest{{Path: "/c"}},
			", because build@host has held /a/b for 1m",
		},
		{
			"left behind",
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 0, nil)},
			nil,
			", which has been locked for 1m by a command that failed; when you have checked what it left behind: lockstep release /a/b --force",
		},
		{
			"left behind above",
			client.Blocker{Path: "/a", Holder: holder("/a", 0, nil)},
			nil,
			", because /a has been locked for 1m by a command that failed; when you have checked what it left behind: lockstep release /a --force",
		},
		{"who came first", client.Blocker{Path: "/a/b", Ahead: &client.WaiterInfo{Session: 7}}, nil, ", behind build@host"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := client.ExplainedWaiter{WaiterInfo: client.WaiterInfo{Path: "/a/b", And: c.and}, Blockers: []client.Blocker{c.by}}
			x := &client.Explanation{
				Lock: client.LockInfo{Path: "/a/b", Now: 100 * second}, Sessions: []client.SessionInfo{{Session: 7, Label: "build@host"}},
			}
			assert.Equal(t, c.want, Blocked(x, &w))
		})
	}
}
