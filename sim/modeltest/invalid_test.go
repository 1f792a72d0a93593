package modeltest

import (
	"strings"
	"time"

	"lockstep/engine"
	"lockstep/engine/mode"
)

func (g *logGenerator) invalidCommand(client *testClient) engine.Command {
	r := g.nextRequestHeader(client)
	if g.aclOneIn > 0 && g.oneIn(5) {
		return g.malformedACL(r)
	}
	oddDuration := func() time.Duration {
		return pickOne(g, -2, 1, time.Microsecond, 31*24*time.Hour, 2*time.Hour, 500*time.Millisecond)
	}
	switch g.rng.IntN(14) {
	case 11:
		return &engine.SetRules{
			Request: r, Path: g.edgeCasePath(), Hierarchy: engine.RuleSwitch(g.rng.IntN(4)), Policy: engine.QueuePolicy(g.rng.IntN(7)),
			DeadlockScheme: engine.DeadlockScheme(g.rng.IntN(7)), AgingStep: pickOne(g, 0, 0, oddDuration()), Seed: g.rng.Uint64N(2),
		}
	case 10:
		requested := []engine.LockRequest{
			{Path: "/a", Mode: engine.Shared}, {Path: "/b", Mode: engine.Mode(g.rng.IntN(7))}, {Path: "/a", Mode: mode.Permit},
		}
		for i := range requested {
			requested[i].Permits, requested[i].TotalPermits = pickOne(g, 0, 0, g.rng.Uint32N(3)), pickOne[uint32](g, 0, 0, 2, 1<<30+1)
		}
		return &engine.Acquire{
			Request: r, Owner: 1, Path: "/a", Mode: engine.Mode(g.rng.IntN(8)), Permits: requested[0].Permits,
			TotalPermits:    requested[0].TotalPermits,
			AdditionalLocks: requested[1:][:g.rng.IntN(3)], Priority: pickOne[uint32](g, 0, 0, 1000, 1001),
		}
	case 9:
		return pickOne[engine.Command](g,
			&engine.Revoke{Request: r, Path: g.edgeCasePath(), Token: engine.Token(g.rng.IntN(20))},
			&engine.AckRevocation{Request: r, RevocationNumber: uint64(g.rng.IntN(2))})
	case 12, 13:
		return &engine.SetValue{
			Request: r, Path: g.edgeCasePath(), Token: engine.Token(g.rng.IntN(20)), Data: strings.Repeat("x", pickOne(g, 0, 1, 4096, 4097)),
			CheckVersion: g.oneIn(2), IfVersion: engine.Version(g.rng.IntN(2)), Ephemeral: g.oneIn(2),
		}
	case 8:
		return &engine.Convert{
			Request: r, Owner: engine.OwnerID(g.rng.IntN(2)), Path: g.edgeCasePath(), Token: engine.Token(g.rng.IntN(20)),
			Mode: engine.Mode(g.rng.IntN(8)), Wait: engine.WaitTimeout(oddDuration()),
		}
	case 0:
		return &engine.OpenSession{
			SecretHash: secretHash(client.name), TTL: pickOne(g, 0, time.Second, 10*time.Second, 25*time.Hour),
			Grace:     pickOne(g, 0, 198019801, 198019802, 10*time.Second),
			Principal: pickOne(g, g.principalOf(client), "mallory", strings.Repeat("x", 257)),
			Label:     pickOne(g, "", strings.Repeat("x", 257)),
		}
	case 1, 2:
		r.Session = engine.SessionID(g.rng.IntN(12))
		r.Sequence, r.AckedThrough = pickOne(g, r.Sequence, 0, 1<<63), pickOne(g, r.AckedThrough, r.Sequence)
		return &engine.Acquire{Request: r, Owner: 1, Path: "/a", Mode: engine.Exclusive, Wait: engine.WaitForever}
	case 3:
		return &engine.Acquire{
			Request: r, Owner: engine.OwnerID(g.rng.IntN(2)), Path: g.edgeCasePath(), Mode: engine.Mode(g.rng.IntN(7)),
			Wait: engine.WaitTimeout(oddDuration()), Hold: oddDuration(), LockDelay: oddDuration(),
		}
	case 4:
		return &engine.Release{Request: r, Owner: engine.OwnerID(g.rng.IntN(3)), Path: g.edgeCasePath(), Token: engine.Token(g.rng.IntN(50))}
	case 5:
		return &engine.Cancel{Request: r, TargetSequence: pickOne(g, 0, r.Sequence, r.Sequence+70, 1<<63)}
	case 6:
		return &engine.Unresponsive{
			Term: g.mostlyCurrentTerm(), Session: engine.SessionID(g.rng.IntN(12)), HeartbeatAge: pickOne(g, 0, -1, 25*time.Hour),
		}
	default:
		return &engine.BecomeLeader{Node: pickOne(g, "", "n1", strings.Repeat("n", 129)), Term: g.mostlyCurrentTerm()}
	}
}

func (g *logGenerator) edgeCasePath() string {
	return pickOne(g, "", "/", "a", "/a/", "//a", "/a/./b", "/a/..", "/a\x00", "/\xff", "/a b", "/é", "/a\u0085", "/a\u2028",
		"/"+strings.Repeat("a", 511), "/"+strings.Repeat("a", 512), strings.Repeat("/a", 32), strings.Repeat("/a", 33), "/\u202e")
}
