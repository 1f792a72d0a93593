package modeltest

import (
	"strings"
	"time"

	"lockstep/engine"
	"lockstep/engine/mode"
)

// nonsense generates commands that a correct client never sends.
func (w *world) nonsense(p *testClient) engine.Command {
	r := w.header(p)
	if w.acls > 0 && w.chance(5) {
		return w.malformedACL(r)
	}
	odd := func() time.Duration {
		return pick(w, -2, 1, time.Microsecond, 31*24*time.Hour, 2*time.Hour, 500*time.Millisecond)
	}
	switch w.rng.IntN(14) {
	case 11:
		return &engine.SetRules{
			Request: r, Path: w.oddPath(), Hierarchy: engine.RuleSwitch(w.rng.IntN(4)), Policy: engine.QueuePolicy(w.rng.IntN(7)),
			DeadlockScheme: engine.DeadlockScheme(w.rng.IntN(7)), AgingStep: pick(w, 0, 0, odd()), Seed: w.rng.Uint64N(2),
		}
	case 10:
		requested := []engine.LockRequest{
			{Path: "/a", Mode: engine.Shared}, {Path: "/b", Mode: engine.Mode(w.rng.IntN(7))}, {Path: "/a", Mode: mode.Permit},
		}
		for i := range requested {
			requested[i].Permits, requested[i].TotalPermits = pick(w, 0, 0, w.rng.Uint32N(3)), pick[uint32](w, 0, 0, 2, 1<<30+1)
		}
		return &engine.Acquire{
			Request: r, Owner: 1, Path: "/a", Mode: engine.Mode(w.rng.IntN(8)), Permits: requested[0].Permits,
			TotalPermits:    requested[0].TotalPermits,
			AdditionalLocks: requested[1:][:w.rng.IntN(3)], Priority: pick[uint32](w, 0, 0, 1000, 1001),
		}
	case 9:
		return pick[engine.Command](w,
			&engine.Revoke{Request: r, Path: w.oddPath(), Token: engine.Token(w.rng.IntN(20))},
			&engine.AckRevocation{Request: r, RevocationNumber: uint64(w.rng.IntN(2))})
	case 12, 13:
		return &engine.SetValue{
			Request: r, Path: w.oddPath(), Token: engine.Token(w.rng.IntN(20)), Data: strings.Repeat("x", pick(w, 0, 1, 4096, 4097)),
			CheckVersion: w.chance(2), IfVersion: engine.Version(w.rng.IntN(2)), Ephemeral: w.chance(2),
		}
	case 8:
		return &engine.Convert{
			Request: r, Owner: engine.OwnerID(w.rng.IntN(2)), Path: w.oddPath(), Token: engine.Token(w.rng.IntN(20)),
			Mode: engine.Mode(w.rng.IntN(8)), Wait: engine.WaitTimeout(odd()),
		}
	case 0:
		return &engine.OpenSession{
			SecretHash: secret(p.name), TTL: pick(w, 0, time.Second, 10*time.Second, 25*time.Hour),
			Grace: pick(w, 0, 198019801, 198019802, 10*time.Second), Principal: pick(w, w.principalOf(p), "mallory", strings.Repeat("x", 257)),
			Label: pick(w, "", strings.Repeat("x", 257)),
		}
	case 1, 2:
		r.Session = engine.SessionID(w.rng.IntN(12))
		r.Sequence, r.AckedThrough = pick(w, r.Sequence, 0, 1<<63), pick(w, r.AckedThrough, r.Sequence)
		return &engine.Acquire{Request: r, Owner: 1, Path: "/a", Mode: engine.Exclusive, Wait: engine.WaitForever}
	case 3:
		return &engine.Acquire{
			Request: r, Owner: engine.OwnerID(w.rng.IntN(2)), Path: w.oddPath(), Mode: engine.Mode(w.rng.IntN(7)),
			Wait: engine.WaitTimeout(odd()), Hold: odd(), LockDelay: odd(),
		}
	case 4:
		return &engine.Release{Request: r, Owner: engine.OwnerID(w.rng.IntN(3)), Path: w.oddPath(), Token: engine.Token(w.rng.IntN(50))}
	case 5:
		return &engine.Cancel{Request: r, TargetSequence: pick(w, 0, r.Sequence, r.Sequence+70, 1<<63)}
	case 6:
		return &engine.Unresponsive{Term: w.someTerm(), Session: engine.SessionID(w.rng.IntN(12)), HeartbeatAge: pick(w, 0, -1, 25*time.Hour)}
	default:
		return &engine.BecomeLeader{Node: pick(w, "", "n1", strings.Repeat("n", 129)), Term: w.someTerm()}
	}
}

func (w *world) oddPath() string {
	return pick(w, "", "/", "a", "/a/", "//a", "/a/./b", "/a/..", "/a\x00", "/\xff", "/a b", "/é", "/a\u0085", "/a\u2028",
		"/"+strings.Repeat("a", 511), "/"+strings.Repeat("a", 512), strings.Repeat("/a", 32), strings.Repeat("/a", 33), "/\u202e")
}
