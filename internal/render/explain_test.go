package render

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
)

func holder(path string, session client.SessionID, more func(*client.GrantInfo)) *client.GrantInfo {
	g := &client.GrantInfo{Path: path, Session: session, Owner: 1, Mode: client.ModeExclusive, Token: 9, SinceTime: 40 * second}
	if more != nil {
		more(g)
	}
	return g
}

func TestExplainSaysWhyAndWhatToDo(t *testing.T) {
	const revoke = "lockstep release /a/b --force --token 9"
	for _, c := range []struct {
		name      string
		rules     client.Rules
		blockerOf client.Blocker
		because   string
		do        []string
	}{
		{
			"a holder",
			client.Rules{},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, nil)},
			"it is held (exclusive) by session 7 (build@host) for 1m, token 9",
			[]string{revoke},
		},
		{
			"a timed hold",
			client.Rules{},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, func(g *client.GrantInfo) { g.Until = 130 * second })},
			"it is held (exclusive) by session 7 (build@host) for 1m, token 9, until its hold ends in 30s",
			[]string{revoke},
		},
		{
			"permits",
			client.Rules{},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, func(g *client.GrantInfo) { g.Mode, g.Permits = client.ModePermit, 2 })},
			"it is held (2 permits) by session 7 (build@host) for 1m, token 9",
			[]string{revoke},
		},
		{
			"a lock above",
			client.Rules{Hierarchy: true},
			client.Blocker{Path: "/a", Mode: client.ModeIntentExclusive, Holder: holder("/a", 7, nil)},
			"/a, which covers it, is held (exclusive) by session 7 (build@host) for 1m, token 9",
			[]string{"lockstep release /a --force --token 9"},
		},
		{
			"a lock below",
			client.Rules{Hierarchy: true},
			client.Blocker{Path: "/a/b/c", Holder: holder("/a/b/c", 7, nil)},
			"/a/b/c, which a lock on /a/b would cover, is held (exclusive) by session 7 (build@host) for 1m, token 9",
			[]string{"lockstep release /a/b/c --force --token 9"},
		},
		{
			"another lock of the same request",
			client.Rules{},
			client.Blocker{Path: "/z", Holder: holder("/z", 7, nil)},
			"/z, which it also requests, is held (exclusive) by session 7 (build@host) for 1m, token 9",
			[]string{"lockstep release /z --force --token 9"},
		},
		{
			"revoked, not yet released",
			client.Rules{Deadlocks: client.DeadlocksWoundWait},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, func(g *client.GrantInfo) { g.Revocation = 3 })},
			"it is held (exclusive) by session 7 (build@host) for 1m, token 9; " +
				"it has been asked to release the lock, and may still act on it until it answers",
			[]string{"lockstep release /a/b --force --now --token 9"},
		},
		{
			"a silent holder",
			client.Rules{},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 8, nil)},
			"it is held (exclusive) by session 8 for 1m, token 9; the session has been silent for at least 5s, and expires after 10s of silence",
			[]string{revoke[:len(revoke)-len("--token 9")] + "--now --token 9"},
		},
		{
			"a takeover wait",
			client.Rules{},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, nil), TakeoverWait: 104 * second},
			"it is held (exclusive) by session 7 (build@host) for 1m, token 9; " +
				"another process has taken over the session, and its locks stay held until the old process is certain to have stopped, in 4s",
			[]string{revoke},
		},
		{
			"left behind",
			client.Rules{},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 0, func(g *client.GrantInfo) { g.Owner, g.Persistent = 0, true })},
			"it is held (exclusive) for 1m by a persistent grant whose session has ended: an operator must clear it",
			[]string{revoke},
		},
		{
			"a lock-delay",
			client.Rules{},
			client.Blocker{Path: "/a/b", LockDelay: &client.LockDelayInfo{Mode: client.ModeExclusive, Token: 4, Until: 103 * second}},
			"it is closed (exclusive) by a lock delay that ends in 3s: the holder of token 4 was lost before it released the lock", nil,
		},
		{
			"who came first",
			client.Rules{Policy: client.PolicyFIFO},
			client.Blocker{Path: "/a/b", Ahead: &client.WaiterInfo{Path: "/a/b", Session: 7, Mode: client.ModeShared}},
			"session 7 (build@host) is ahead of it (shared): it arrived first", nil,
		},
		{
			"a priority",
			client.Rules{Policy: client.PolicyPriority},
			client.Blocker{Path: "/a", Ahead: &client.WaiterInfo{Path: "/a", Session: 7, Mode: client.ModeShared, Priority: 5}},
			"session 7 (build@host), which waits for /a, is ahead of it (shared): its priority is 5, and this request's is 1", nil,
		},
		{
			"a conversion",
			client.Rules{Policy: client.PolicyFIFO},
			client.Blocker{Path: "/a/b", Ahead: &client.WaiterInfo{Path: "/a/b", Session: 7, Mode: client.ModeExclusive, Converts: 2}},
			"session 7 (build@host) is ahead of it (exclusive): it already has a grant, and conversions are served before new requests", nil,
		},
		{
			"a holder that waits itself",
			client.Rules{Deadlocks: client.DeadlocksTimeout},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 7, nil), WaitsFor: "/x"},
			"it is held (exclusive) by session 7 (build@host) for 1m, token 9; its holder is itself waiting for /x",
			[]string{revoke, "lockstep explain /x", "lockstep policy /a --deadlocks detect"},
		},
		{
			"its own grant that is overdue",
			client.Rules{},
			client.Blocker{Path: "/a/b", Holder: holder("/a/b", 6, func(g *client.GrantInfo) { g.Until = 99 * second })},
			"it is held (exclusive) by session 6 for 1m, token 9, until its hold ends now: " +
				"this is its own grant, which must end before it can get another",
			[]string{revoke},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := Explain(&client.Explanation{
				Lock:  client.LockInfo{Path: "/a/b", State: client.LockQueued, Waiters: 1, Now: 100 * second},
				Rules: c.rules,
				Waiters: []client.ExplainedWaiter{{
					WaiterInfo: client.WaiterInfo{
						Waiter: 3, Path: "/a/b", Session: 6, Owner: 1, Mode: client.ModeExclusive, Priority: 1, SinceTime: 90 * second,
					},
					Blockers: []client.Blocker{c.blockerOf},
				}},
				Sessions: []client.SessionInfo{
					{Session: 7, State: client.StateAlive, Label: "build@host"},
					{Session: 8, State: client.StateJeopardy, Silence: 5 * time.Second, TTL: 10 * time.Second},
				},
			}, client.ReadInfo{Linearizable: true})
			require.Len(t, x.Waiters, 1)
			assert.Equal(t, []string{c.because}, x.Waiters[0].Because)
			var commands []string
			for _, a := range x.Do {
				command, reasoned := strings.CutSuffix(a.Command, ` --reason "..."`)
				assert.Equal(t, strings.HasPrefix(command, "lockstep release"), reasoned, a.Command)
				commands = append(commands, command)
				assert.NotEmpty(t, a.Does)
			}
			assert.Equal(t, c.do, commands)
			var text, data bytes.Buffer
			require.NoError(t, WriteExplained(&text, Table, x))
			assert.Contains(t, text.String(), "   - "+c.because+"\n")
			require.NoError(t, WriteExplained(&data, JSON, x))
			var back struct{ Waiters []WaiterSummary }
			require.NoError(t, json.Unmarshal(data.Bytes(), &back))
			assert.Equal(t, x.Waiters, back.Waiters)
		})
	}
}

func TestExplainSaysHowTheLockStands(t *testing.T) {
	now := func(l client.LockInfo) string { return Explain(&client.Explanation{Lock: l}, client.ReadInfo{}).Now }
	assert.Equal(t, "has no holder; no request is waiting", now(client.LockInfo{Path: "/a"}))
	assert.Equal(t, "has 2 holders; 3 requests are waiting",
		now(client.LockInfo{Path: "/a", Holders: make([]client.GrantInfo, 2), Waiters: 3}))
	assert.Equal(t,
		"is closed (shared) by a lock delay that ends in 5s: the holder of token 2 was lost before it released the lock; 1 request is waiting",
		now(client.LockInfo{
			Path: "/a", Now: second, Waiters: 1, LockDelays: []client.LockDelayInfo{{Mode: client.ModeShared, Token: 2, Until: 6 * second}},
		}))
}

func TestEmptyListsOfAnExplanationAreNotNull(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, WriteExplained(&b, JSON, Explain(&client.Explanation{Lock: client.LockInfo{Path: "/a"}}, client.ReadInfo{})))
	assert.NotContains(t, b.String(), "null")
}

// An operator asks whether a lock may be freed. The holder has that lock, or one above or below it.
func TestExplainSaysWhetherALockMayBeFreed(t *testing.T) {
	for name, c := range map[string]struct {
		session client.SessionInfo
		says    string
		do      string
	}{
		"running": {
			client.SessionInfo{State: client.StateAlive, Heard: time.Second, Address: "10.0.0.7:5000"},
			"from 10.0.0.7:5000, for 1m. Its last heartbeat came 1s ago. If it is running and you free the lock, it is told to stop",
			"--force --token 9",
		},
		"silent": {
			client.SessionInfo{State: client.StateJeopardy, Heard: 8 * time.Second},
			"Its last heartbeat came 8s ago: it has died, hangs, or has lost the network. " +
				"Unless it comes back, the lock is freed automatically in 2s, so wait.", "--force --now --token 9",
		},
		"no longer connected": {
			client.SessionInfo{State: client.StateAlive, Heard: 2 * time.Second},
			"and it has no connection now: it has probably died. Unless it comes back, the lock is freed automatically in 8s.",
			"--force --now --token 9",
		},
		"pipeline": {
			client.SessionInfo{State: client.StateAlive, Left: true, Heard: 4 * time.Second},
			"It was renewed 4s ago, and is freed automatically in 6s.", "--force --now --token 9",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.session.Session, c.session.TTL, c.session.Label, c.session.Principal = 7, 10*time.Second, "build@host", "ci"
			facts := &client.Explanation{Lock: client.LockInfo{Path: "/deploy", Now: 100 * second}, Sessions: []client.SessionInfo{c.session}}
			x := Explain(facts, client.ReadInfo{},
				client.LockInfo{Path: "/deploy/prod", Holders: []client.GrantInfo{*holder("/deploy/prod", 7, nil)}})
			assert.Equal(t, "has no holder, but nobody can take it exclusively, because /deploy/prod is held; no request is waiting", x.Now)
			require.Len(t, x.Holders, 1)
			assert.Contains(t, x.Holders[0].Says, "/deploy/prod (exclusive): build@host, principal ci")
			assert.Contains(t, x.Holders[0].Says, c.says)
			require.Len(t, x.Do, 1)
			assert.Equal(t, "lockstep release /deploy/prod "+c.do+` --reason "..."`, x.Do[0].Command)
		})
	}
}
