package engine

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func summarizeResult(r Result) string {
	switch r := r.(type) {
	case *BecameLeader:
		return "leadership"
	case *Opened:
		return "opened"
	case *Done:
		return "done"
	case *Granted:
		return "granted"
	case *Queued:
		return "queued"
	case *Released:
		return "released"
	case *Cancelled:
		return r.Outcome.String()
	case *ValueSet:
		return "value set"
	case *Revoked:
		if r.RevocationNumber > 0 {
			return "revoking"
		}
		return "ended"
	case *Rejected:
		return r.Reason.String()
	default:
		return "?"
	}
}

// This test runs every command against every session state.
func TestEverySessionStateAndCommand(t *testing.T) {
	header := func(q uint64) Request { return Request{Session: 1, Sequence: q} }
	// In every state, session 1 has acquired /a (sequence 1, token 1) and queued behind session 2 on /b
	// (sequence 2).
	states := map[string]struct {
		limits func(*Limits)
		reach  []Command
	}{
		"ALIVE":          {nil, nil},
		"JEOPARDY":       {nil, []Command{&Unresponsive{Term: 1, Session: 1, HeartbeatAge: time.Second}}},
		"EXPIRED":        {func(l *Limits) { l.CleanupsPerEntry = 1 }, []Command{&ExpireSession{Term: 1, Session: 1}}},
		"EXPIRED by end": {func(l *Limits) { l.CleanupsPerEntry = 1 }, []Command{&EndSession{header(9)}}},
		"gone":           {nil, []Command{&ExpireSession{Term: 1, Session: 1}}},
	}
	commands := map[string]Command{
		"open":         newOpenCommand(1),
		"end":          &EndSession{header(20)},
		"unresponsive": &Unresponsive{Term: 1, Session: 1, HeartbeatAge: time.Second},
		"alive":        &Alive{Term: 1, Session: 1},
		"expire":       &ExpireSession{Term: 1, Session: 1},
		"acquire":      &Acquire{Request: header(20), Owner: 3, Path: "/c", Mode: Shared},
		"release":      &Release{Request: header(20), Owner: 1, Path: "/a", Token: 1},
		"set":          &SetValue{Request: header(20), Path: "/a", Token: 1, Data: "v"},
		"cancel":       &Cancel{Request: header(20), TargetSequence: 2},
		"revoke":       &Revoke{Request: header(20), Path: "/b", Token: 2},
		"seen":         &AckRevocation{header(20), 1},
		"old term":     &ExpireSession{Term: 2, Session: 1},
	}
	all := func(response string) map[string]string {
		row := map[string]string{}
		for name := range commands {
			row[name] = response
		}
		row["old term"] = "stale term"
		return row
	}
	with := func(row map[string]string, changes map[string]string) map[string]string {
		maps.Copy(row, changes)
		return row
	}
	living := map[string]string{
		"open": "opened", "end": "done", "unresponsive": "done", "alive": "done",
		"expire": "done", "acquire": "granted", "release": "released", "cancel": "withdrawn", "set": "value set",
		"revoke": "revoking", "seen": "done",
	}
	want := map[string]map[string]string{
		"ALIVE":          with(all(""), living),
		"JEOPARDY":       with(all(""), living),
		"EXPIRED":        all("session expired"),
		"EXPIRED by end": all("session expired"),
		"gone":           with(all("session unknown"), map[string]string{"open": "opened"}),
	}
	for state, s := range states {
		for name, command := range commands {
			t.Run(state+"/"+name, func(t *testing.T) {
				tr := newEngineFixture(t, s.limits)
				tr.requireAccepted(tr.apply(&Acquire{Request: header(1), Owner: 1, Path: "/a", Mode: Exclusive}))
				tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/b", Mode: Exclusive}))
				tr.requireAccepted(tr.apply(&Acquire{Request: header(2), Owner: 1, Path: "/b", Mode: Exclusive, Wait: WaitForever}))
				// Acquire three more locks so that the session is still being cleaned up after the next entry.
				for i := range uint64(3) {
					tr.requireAccepted(tr.apply(&Acquire{Request: header(3 + i), Owner: OwnerID(i + 10), Path: "/z", Mode: Shared}))
				}
				for _, c := range s.reach {
					tr.requireAccepted(tr.apply(c))
				}
				assert.Equal(t, want[state][name], summarizeResult(tr.apply(command)))
			})
		}
	}
}

// This test runs every command against every state of the lock /a. Commands are sent by owner 1 of session 1.
func TestEveryLockStateAndCommand(t *testing.T) {
	const late = 5 * time.Second
	r := func(id SessionID, q uint64) Request { return Request{Session: id, Sequence: q} }
	acquire := func(id SessionID, q uint64, m Mode, w WaitTimeout, hold time.Duration) Command {
		return &Acquire{Request: r(id, q), Owner: 1, Path: "/a", Mode: m, Wait: w, Hold: hold}
	}
	delayed := func(m Mode) Command {
		return &Acquire{Request: r(2, 1), Owner: 1, Path: "/a", Mode: m, Hold: time.Second, LockDelay: time.Hour}
	}
	// decoy has an earlier deadline. Only one deadline fires per entry, so the deadline on /a is still
	// overdue when the command arrives.
	decoy := &Acquire{Request: r(2, 50), Owner: 9, Path: "/decoy", Mode: Shared, Hold: time.Millisecond}
	left := &Acquire{Request: r(2, 1), Owner: 1, Path: "/a", Mode: Shared, Persistent: true}
	states := map[string][]Command{
		"FREE":                      nil,
		"HELD by it, revoking":      {acquire(1, 1, Shared, NoWait, 0), &Revoke{Request: r(3, 1), Path: "/a", Token: 1}},
		"HELD by another, revoking": {acquire(2, 1, Shared, NoWait, 0), &Revoke{Request: r(3, 1), Path: "/a", Token: 1}},
		"HELD by nobody, shared":    {left, &ExpireSession{Term: 1, Session: 2}},
		"HELD by it, shared":        {acquire(1, 1, Shared, NoWait, 0)},
		"HELD by it":                {acquire(1, 1, Exclusive, NoWait, 0)},
		"HELD by another, shared":   {acquire(2, 1, Shared, NoWait, 0)},
		"HELD by another":           {acquire(2, 1, Exclusive, NoWait, 0)},
		"QUEUED, it waits":          {acquire(2, 1, Exclusive, NoWait, 0), acquire(1, 1, Exclusive, WaitForever, 0)},
		"QUEUED behind a reader":    {acquire(2, 1, Shared, NoWait, 0), acquire(3, 1, Exclusive, WaitForever, 0)},
		"HELD by it, others wait":   {acquire(1, 1, Shared, NoWait, 0), acquire(2, 1, Exclusive, WaitForever, 0)},
		"CLOSED":                    {delayed(Exclusive), &Tick{Term: 1}},
		"CLOSED, shared":            {delayed(Shared), &Tick{Term: 1}},
		"its grant EXPIRED, shared": {decoy, acquire(1, 1, Shared, NoWait, time.Second)},
		"another's EXPIRED, shared": {decoy, acquire(2, 1, Shared, NoWait, time.Second)},
		"another's EXPIRED":         {decoy, acquire(2, 1, Exclusive, NoWait, time.Second)},
	}
	commands := map[string]Command{
		"try shared":     acquire(1, 9, Shared, NoWait, 0),
		"try exclusive":  acquire(1, 9, Exclusive, NoWait, 0),
		"wait shared":    acquire(1, 9, Shared, WaitForever, 0),
		"wait exclusive": acquire(1, 9, Exclusive, WaitForever, 0),
		"release":        &Release{Request: r(1, 9), Owner: 1, Path: "/a", Token: 1},
		"cancel":         &Cancel{Request: r(1, 9), TargetSequence: 1},
		"set":            &SetValue{Request: r(1, 9), Path: "/a", Data: "v"},
		"set fenced":     &SetValue{Request: r(1, 9), Path: "/a", Data: "v", Token: 1},
		"revoke":         &Revoke{Request: r(1, 9), Path: "/a", Token: 1},
		"break":          &Revoke{Request: r(1, 9), Path: "/a", Token: 1, Immediate: true},
		"convert":        &Convert{Request: r(1, 9), Owner: 1, Path: "/a", Token: 1, Mode: IntentShared},
	}
	order := []string{
		"try shared", "try exclusive", "wait shared", "wait exclusive", "release", "cancel", "set", "set fenced", "revoke", "break", "convert",
	}
	want := map[string][]string{
		"HELD by it, revoking": {
			"revoked", "revoked", "revoked", "revoked", "released", "was granted", "held", "not exclusive", "revoking", "ended", "revoked",
		},
		"HELD by another, revoking": {
			"granted", "held", "granted", "queued", "not holder", "never executed", "held", "not exclusive", "revoking", "ended", "not holder",
		},
		"HELD by nobody, shared": {
			"granted", "held", "granted", "queued", "not holder", "never executed", "held", "not holder", "ended", "ended", "not holder",
		},
		"FREE": {
			"granted", "granted", "granted", "granted", "not holder", "never executed",
			"value set", "not holder", "no grant", "no grant", "not holder",
		},
		"HELD by it, shared": {
			"granted", "conversion required", "granted", "conversion required", "released", "was granted",
			"held", "not exclusive", "revoking", "ended", "granted",
		},
		"HELD by it": {
			"conversion required", "granted", "conversion required", "granted", "released", "was granted",
			"held", "value set", "revoking", "ended", "granted",
		},
		"HELD by another, shared": {
			"granted", "held", "granted", "queued", "not holder", "never executed", "held", "not exclusive", "revoking", "ended", "not holder",
		},
		"HELD by another": {
			"held", "held", "queued", "queued", "not holder", "never executed", "held", "value set", "revoking", "ended", "not holder",
		},
		"QUEUED, it waits": {
			"already waiting", "already waiting", "already waiting", "already waiting",
			"not holder", "withdrawn", "held", "value set", "revoking", "ended", "not holder",
		},
		"QUEUED behind a reader": {
			"held", "held", "queued", "queued", "not holder", "never executed", "held", "not exclusive", "revoking", "ended", "not holder",
		},
		"HELD by it, others wait": {
			"granted", "conversion required", "granted", "conversion required", "released", "was granted",
			"held", "not exclusive", "revoking", "ended", "granted",
		},
		"CLOSED": {
			"held", "held", "queued", "queued", "not holder", "never executed", "held", "not holder", "no grant", "no grant", "not holder",
		},
		"CLOSED, shared": {
			"granted", "held", "granted", "queued", "not holder", "never executed", "held", "not holder", "no grant", "no grant", "not holder",
		},
		"its grant EXPIRED, shared": {
			"held", "held", "queued", "queued", "released", "was granted", "held", "not holder", "revoking", "ended", "not holder",
		},
		"another's EXPIRED, shared": {
			"granted", "held", "granted", "queued", "not holder", "never executed", "held", "not holder", "revoking", "ended", "not holder",
		},
		"another's EXPIRED": {
			"held", "held", "queued", "queued", "not holder", "never executed", "held", "not holder", "revoking", "ended", "not holder",
		},
	}
	require.Equal(t, len(states), len(want))
	for state, reach := range states {
		for i, name := range order {
			t.Run(state+"/"+name, func(t *testing.T) {
				tr := newEngineFixture(t, func(l *Limits) { l.DeadlinesPerEntry = 1 })
				tr.requireAccepted(tr.apply(newOpenCommand(3)))
				for _, c := range reach {
					now := time.Duration(0)
					if _, isRun := c.(*Tick); isRun {
						now = time.Second
					}
					tr.requireAccepted(tr.applyAt(now, c))
				}
				c := commands[name]
				if g, held := tr.FindGrant("/a", 1, 1); held {
					switch named := c.(type) {
					case *Release:
						c = &Release{Request: named.Request, Owner: named.Owner, Path: named.Path, Token: g.Token}
					case *SetValue:
						if named.Token != 0 {
							c = &SetValue{Request: named.Request, Path: named.Path, Data: named.Data, Token: g.Token}
						}
					}
				}
				if revoke, isRevoke := c.(*Revoke); isRevoke {
					if l, held := tr.Lock("/a"); held && len(l.Holders) > 0 {
						named := *revoke
						named.Token, c = l.Holders[0].Token, &named
					}
				}
				assert.Equal(t, want[state][i], summarizeResult(tr.applyAt(late, c)))
			})
		}
	}
	require.ElementsMatch(t, order, slices.Collect(maps.Keys(commands)))
}

func TestIllegalSessionTransitionsPanic(t *testing.T) {
	for _, c := range []struct {
		name string
		from SessionState
		edge func(*session)
		want SessionState // 0 if the transition is illegal
	}{
		{"ALIVE to JEOPARDY", SessionAlive, (*session).enterJeopardy, SessionJeopardy},
		{"ALIVE to ALIVE", SessionAlive, (*session).leaveJeopardy, 0},
		{"ALIVE to EXPIRED", SessionAlive, func(s *session) { s.markExpired(false) }, SessionExpired},
		{"JEOPARDY to JEOPARDY", SessionJeopardy, (*session).enterJeopardy, 0},
		{"JEOPARDY to ALIVE", SessionJeopardy, (*session).leaveJeopardy, SessionAlive},
		{"JEOPARDY to EXPIRED", SessionJeopardy, func(s *session) { s.markExpired(true) }, SessionExpired},
		{"EXPIRED to JEOPARDY", SessionExpired, (*session).enterJeopardy, 0},
		{"EXPIRED to ALIVE", SessionExpired, (*session).leaveJeopardy, 0},
		{"EXPIRED to EXPIRED", SessionExpired, func(s *session) { s.markExpired(true) }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &session{state: c.from, sessionProtocolState: new(sessionProtocolState)}
			if c.want == 0 {
				assert.Panics(t, func() { c.edge(s) })
				return
			}
			c.edge(s)
			assert.Equal(t, c.want, s.state)
		})
	}
}
