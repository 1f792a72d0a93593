package modeltest

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/engine/mode"
	"lockstep/linearizability/history"
)

// logGenerator generates random logs that include valid and invalid commands, retries, client failures,
// leader changes and irregular timestamps.
type logGenerator struct {
	rng          *rand.Rand
	logTime      engine.LogTime
	term         uint64
	hasLeader    bool
	clients      []*testClient
	paths        []string
	recentGrants []grantRef
	// valueVersions are the versions of the most recently written values.
	valueVersions     map[string]engine.Version
	recentRevocations []revocationRef
	// invalidOneIn controls how often invalid commands are generated. Here and below, n means one
	// in n and 0 means never.
	invalidOneIn  int
	setRulesOneIn int
	aclOneIn      int
	aclVersion    uint64
	// useSemaphores turns about half of the locks into semaphores.
	useSemaphores bool
	// preferWaitForever makes clients wait without a limit, so that deadlocks occur.
	preferWaitForever bool
	// keepSessionsAlive keeps sessions alive, so that most grants are released normally.
	keepSessionsAlive bool
	// exhaustResources makes clients accumulate resources without releasing them.
	exhaustResources bool
	leaseOneIn       int
	leaseClients     []*leaseClient
	keyOneIn         int
	keyState         func(path string) history.KeyState
	sentKeyCommands  []*engine.ChangeKeys
	// recordOneIn controls how often rate limit and run-once commands are generated.
	recordOneIn        int
	sentRecordCommands []engine.Command
	// lastStartedRun is the most recent successful StartRun command. It is cleared once a follow-up
	// command is generated.
	lastStartedRun engine.Command
	rangeMoveOneIn int
	currentEngine  func() *engine.Engine
	// onlyDrainCommands restricts range moves to the commands that drainCommand generates.
	onlyDrainCommands bool
}

type grantRef struct {
	session engine.SessionID
	owner   engine.OwnerID
	path    string
	token   engine.Token
}

type revocationRef struct {
	session      engine.SessionID
	revocationID uint64
}

// testClient is a client with one session at a time.
type testClient struct {
	name           string
	session        engine.SessionID
	sequence       uint64
	ackedThrough   uint64
	seenThrough    engine.Position
	recentCommands []engine.Command
}

func newLogGenerator(rng *rand.Rand) *logGenerator {
	g := &logGenerator{rng: rng, term: 1, valueVersions: map[string]engine.Version{}, invalidOneIn: []int{0, 20, 5}[rng.IntN(3)]}
	g.setRulesOneIn, g.useSemaphores, g.preferWaitForever = []int{0, 8, 40, 40}[rng.IntN(4)], rng.IntN(3) == 0, rng.IntN(2) == 0
	g.keepSessionsAlive = g.setRulesOneIn > 0 && g.invalidOneIn == 0
	for i := range 1 + rng.IntN(6) {
		g.clients = append(g.clients, &testClient{name: fmt.Sprintf("p%d", i)})
	}
	for i := range 1 + rng.IntN(9) {
		g.paths = append(g.paths, []string{"/a", "/a/b", "/a/b-c", "/a/b/c", "/b", "/b/ä", "/a/b/c/d", "/a/b/e", "/c"}[i])
	}
	return g
}

func (g *logGenerator) oneIn(n int) bool { return g.rng.IntN(n) == 0 }

func pickOne[T any](g *logGenerator, list ...T) T { return list[g.rng.IntN(len(list))] }

func (g *logGenerator) nextEntry(index uint64) engine.Entry {
	if g.oneIn(25) {
		g.term++
		g.hasLeader = false
	}
	switch {
	case g.oneIn(3):
		g.logTime += engine.LogTime(g.rng.Int64N(int64(3 * time.Second)))
	case g.oneIn(40):
		g.logTime += engine.LogTime(g.rng.Int64N(int64(20 * time.Second)))
	case g.oneIn(2):
		g.logTime += engine.LogTime(g.rng.Int64N(int64(5 * time.Millisecond)))
	}
	e := engine.Entry{Index: index, Term: g.term, Batch: engine.Batch{Time: g.logTime}}
	if g.oneIn(30) {
		e.Time -= min(e.Time, engine.LogTime(time.Second)) // simulate a clock that is behind
	}
	if !g.hasLeader {
		g.hasLeader = true
		e.Commands = append(e.Commands, &engine.BecomeLeader{Node: pickOne(g, "n1", "n2", "n3"), Term: g.term})
		if !g.oneIn(4) {
			return e
		}
	}
	for range pickOne(g, 0, 1, 1, 1, 2, 3, 8) {
		e.Commands = append(e.Commands, g.nextCommand())
	}
	return e
}

func (g *logGenerator) nextCommand() engine.Command {
	client := pickOne(g, g.clients...)
	switch n := g.rng.IntN(100); {
	case g.recordOneIn > 0 && g.oneIn(g.recordOneIn):
		return g.rateOrRunCommand(client)
	case g.keyOneIn > 0 && g.oneIn(g.keyOneIn):
		return g.changeKeys(client)
	case g.leaseOneIn > 0 && g.oneIn(g.leaseOneIn):
		return g.leaseCommand(client)
	case g.invalidOneIn > 0 && g.oneIn(g.invalidOneIn):
		return g.invalidCommand(client)
	case g.keepSessionsAlive && client.session != 0 && n < 24 && !g.oneIn(40): // leave sessions alone
	case n < 7:
		return &engine.Tick{Term: g.mostlyCurrentTerm()}
	case n < 8:
		return &engine.RaiseClusterVersion{Term: g.mostlyCurrentTerm(), Version: engine.MaxClusterVersion}
	case n < 12 || client.session == 0:
		return &engine.OpenSession{
			SecretHash: secretHash(client.name), TTL: pickOne(g, 3*time.Second, 10*time.Second), Grace: pickOne(g, time.Second, 2*time.Second),
			Principal: g.principalOf(client), Label: pickOne(g, "", "l"), EnclosingOwners: g.randomOuterOwners(),
		}
	case n < 19:
		return &engine.Unresponsive{
			Term: g.mostlyCurrentTerm(), Session: client.session, HeartbeatAge: time.Duration(1 + g.rng.Int64N(int64(4*time.Second))),
		}
	case n < 22:
		return &engine.Alive{Term: g.mostlyCurrentTerm(), Session: client.session}
	case n < 24:
		return &engine.ExpireSession{Term: g.mostlyCurrentTerm(), Session: client.session}
	case n < 34 && len(client.recentCommands) > 0:
		return pickOne(g, client.recentCommands...) // a retry
	}
	c := g.sessionCommand(client)
	client.recentCommands = append(client.recentCommands, c)
	if len(client.recentCommands) > 10 {
		client.recentCommands = client.recentCommands[1:]
	}
	return c
}

// randomOuterOwners picks outer owners for a nested session, mostly from other clients.
func (g *logGenerator) randomOuterOwners() (outers []engine.EnclosingOwner) {
	for range pickOne(g, 0, 0, 1, 1, 2) {
		outers = append(outers, engine.EnclosingOwner{Session: pickOne(g, g.clients...).session, Owner: engine.OwnerID(1 + g.rng.IntN(2))})
	}
	return outers
}

func (g *logGenerator) sessionCommand(client *testClient) engine.Command {
	r := g.nextRequestHeader(client)
	if g.rangeMoveOneIn > 0 && g.oneIn(g.rangeMoveOneIn) {
		if g.onlyDrainCommands {
			return g.drainCommand(r)
		}
		return g.routingCommand(r)
	}
	if r.Sequence > 1 && g.oneIn(9) {
		return g.revocationCommand(r)
	}
	if g.setRulesOneIn > 0 && (g.oneIn(g.setRulesOneIn) || r.Sequence == 1) {
		return g.setRules(r)
	}
	if g.exhaustResources && (g.aclVersion > 0 || client == g.clients[0]) && !g.oneIn(6) {
		return g.exhaustingCommand(client, r)
	}
	if g.aclOneIn > 0 && g.oneIn(g.aclOneIn) {
		return g.setACL(r)
	}
	switch n := g.rng.IntN(100); {
	case g.keepSessionsAlive && n < 10 && !g.oneIn(20): // clients do not leave
	case n < 2:
		return &engine.EndSession{Request: r}
	case n < 14:
		return &engine.Cancel{Request: r, TargetSequence: max(1, r.Sequence-uint64(g.rng.IntN(8))+uint64(g.rng.IntN(3)))}
	case n < 22:
		return g.setValue(r)
	case n < 54 && len(g.recentGrants) > 0:
		grant := pickOne(g, g.recentGrants...)
		if g.oneIn(10) {
			grant.owner = engine.OwnerID(1 + g.rng.IntN(3))
		}
		for _, other := range g.clients {
			if other.session == grant.session {
				r = g.nextRequestHeader(other)
			}
		}
		if g.oneIn(6) {
			hold := pickOne(g, 0, time.Millisecond, time.Second, 4*time.Second, 20*time.Second, engine.MaxHold+1)
			return &engine.Extend{Request: r, Owner: grant.owner, Path: grant.path, Token: grant.token, Hold: hold}
		}
		if g.oneIn(3) {
			c := &engine.Convert{Request: r, Owner: grant.owner, Path: grant.path, Token: grant.token, Mode: g.randomMode(), Wait: g.randomWait()}
			if g.oneIn(2) {
				c.Mode = engine.Exclusive
			}
			return c
		}
		return &engine.Release{Request: r, Owner: grant.owner, Path: grant.path, Token: grant.token}
	}
	c := &engine.Acquire{
		Request: r, Owner: engine.OwnerID(1 + g.rng.IntN(3)), Wait: g.randomWait(),
		Hold:      pickOne(g, 0, 0, time.Millisecond, time.Second, 4*time.Second),
		LockDelay: pickOne(g, 0, 0, 1, time.Second, 4*time.Second), Persistent: g.oneIn(12),
	}
	if g.keepSessionsAlive && !g.oneIn(10) {
		c.Hold, c.LockDelay = 0, 0
	}
	if g.setRulesOneIn > 0 {
		c.Priority = g.rng.Uint32N(4)
	}
	requested := g.randomLockRequests()
	c.Path, c.Mode, c.Permits, c.TotalPermits, c.AdditionalLocks = requested[0].Path, requested[0].Mode,
		requested[0].Permits, requested[0].TotalPermits, requested[1:]
	return c
}

// exhaustingCommand generates commands that use up limited resources. It starts by making the first
// client an operator.
func (g *logGenerator) exhaustingCommand(client *testClient, r engine.Request) engine.Command {
	if g.aclVersion == 0 {
		return &engine.SetACL{Request: r, ACL: authz.ACL{Rules: []authz.Rule{
			{Principal: "p0", Path: "/", Permissions: authz.Admin},
			{Principal: "*", Path: "/a", Permissions: authz.Admin},
			{Principal: "p1", Path: "/p1", Permissions: authz.Admin},
			{Principal: "p2", Path: "/p2", Permissions: authz.Admin},
		}}}
	}
	path := fmt.Sprintf("/%s/%d", g.principalOf(client), g.rng.IntN(60))
	switch g.rng.IntN(5) {
	case 0:
		return &engine.SetValue{Request: r, Path: path, Data: "value"}
	case 1:
		return &engine.EndSession{Request: r}
	case 2:
		return &engine.Acquire{
			Request: r, Owner: engine.OwnerID(r.Sequence), Path: "/a", Mode: engine.Shared,
			AdditionalLocks: []engine.LockRequest{{Path: path, Mode: engine.Shared}},
			Persistent:      g.oneIn(2), LockDelay: time.Minute,
		}
	default:
		return &engine.Acquire{Request: r, Owner: engine.OwnerID(r.Sequence), Path: "/a", Mode: engine.Exclusive, Wait: engine.WaitForever}
	}
}

// randomLockRequests generates the locks for an acquire request, usually just one.
func (g *logGenerator) randomLockRequests() []engine.LockRequest {
	var requested []engine.LockRequest
	paths := []string{pickOne(g, g.paths...)}
	if g.setRulesOneIn > 0 && g.oneIn(3) {
		paths = append(paths, pickOne(g, g.paths...), pickOne(g, g.paths...))
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		req := engine.LockRequest{Path: path, Mode: g.randomMode()}
		if g.useSemaphores && g.oneIn(2) {
			req.Mode, req.Permits, req.TotalPermits = mode.Permit, 1+g.rng.Uint32N(3), 3
			if g.oneIn(20) {
				req.TotalPermits = 4
			}
		}
		requested = append(requested, req)
	}
	return requested
}

// setRules changes a cluster, namespace or lock policy.
func (g *logGenerator) setRules(r engine.Request) engine.Command {
	c := &engine.SetRules{Request: r, Path: pickOne(g, "/", "/a", "/b", pickOne(g, g.paths...))}
	if r.Sequence%8 == 0 {
		c.Hierarchy = engine.SwitchUnset
		return c
	}
	for *c == (engine.SetRules{Request: r, Path: c.Path}) {
		c.Hierarchy = pickOne(g, engine.SwitchUnchanged, engine.SwitchOn, engine.SwitchOn, engine.SwitchOff)
		c.Policy = pickOne(g, 0, 0, engine.PolicyFIFO, engine.PolicyPriority, engine.PolicyHybrid, engine.PolicyDeadline, engine.PolicyRandom)
		c.DeadlockScheme = pickOne(g, 0, 0, engine.SchemeTimeout, engine.SchemeDetect, engine.SchemeDetect,
			engine.SchemeDetect, engine.SchemeWaitDie, engine.SchemeWoundWait,
			engine.SchemeWoundWait, engine.SchemeOrdered)
		c.AgingStep = pickOne(g, 0, 0, time.Millisecond, time.Second)
		c.Seed = pickOne(g, 0, 0, g.rng.Uint64())
	}
	return c
}

// setValue writes or clears a value. Some writes are conditional on the last version seen.
func (g *logGenerator) setValue(r engine.Request) engine.Command {
	c := &engine.SetValue{Request: r, Path: pickOne(g, g.paths...), Data: pickOne(g, "", "a", "bb", "ccccc")}
	if len(g.recentGrants) > 0 && !g.oneIn(3) {
		grant := pickOne(g, g.recentGrants...)
		c.Path, c.Token = grant.path, grant.token
		c.Ephemeral = c.Data != "" && g.oneIn(2)
	}
	if g.oneIn(3) {
		c.CheckVersion, c.IfVersion = true, g.valueVersions[c.Path]
	}
	return c
}

func (g *logGenerator) revocationCommand(r engine.Request) engine.Command {
	switch n := g.rng.IntN(10); {
	case n < 4 && len(g.recentGrants) > 0:
		grant := pickOne(g, g.recentGrants...)
		return &engine.Revoke{Request: r, Path: grant.path, Token: grant.token, Immediate: g.oneIn(3)}
	case n < 9 && len(g.recentRevocations) > 0:
		m := pickOne(g, g.recentRevocations...)
		for _, other := range g.clients {
			if other.session == m.session && !g.oneIn(5) {
				r = g.nextRequestHeader(other)
			}
		}
		return &engine.AckRevocation{Request: r, RevocationNumber: m.revocationID}
	default:
		return &engine.AckRevocation{Request: r, RevocationNumber: 1}
	}
}

func (g *logGenerator) randomMode() engine.Mode {
	return pickOne(g, engine.Shared, engine.Exclusive, engine.Shared, engine.Exclusive, engine.IntentShared, engine.IntentExclusive,
		engine.SharedIntentExclusive)
}

func (g *logGenerator) randomWait() engine.WaitTimeout {
	if g.preferWaitForever && !g.oneIn(4) {
		return engine.WaitForever
	}
	return pickOne(g, engine.NoWait, engine.WaitForever, engine.WaitTimeout(time.Millisecond), engine.WaitTimeout(2*time.Second))
}

func (g *logGenerator) nextRequestHeader(client *testClient) engine.Request {
	if !g.oneIn(20) {
		client.sequence++
	}
	r := engine.Request{
		Session: client.session, Sequence: client.sequence, AckedThrough: client.ackedThrough, EventsSeenThrough: client.seenThrough,
	}
	if g.oneIn(4) {
		client.ackedThrough += min(uint64(g.rng.IntN(4)), client.sequence-min(client.sequence, client.ackedThrough+1))
	}
	if client.sequence > client.ackedThrough+60 {
		client.ackedThrough = client.sequence - uint64(g.rng.IntN(60))
	}
	r.AckedThrough = min(client.ackedThrough, max(r.Sequence, 1)-1)
	if g.oneIn(50) {
		r.Sequence += uint64(g.rng.IntN(70))
	}
	return r
}

// mostlyCurrentTerm returns the current term or, occasionally, a different one.
func (g *logGenerator) mostlyCurrentTerm() uint64 {
	if g.oneIn(20) {
		return g.term - 1
	}
	return g.term
}

func (g *logGenerator) recordResults(commands []engine.Command, results []engine.Result) {
	for i, r := range results {
		switch r := r.(type) {
		case *engine.Opened:
			c := commands[i].(*engine.OpenSession)
			for _, client := range g.clients {
				if secretHash(client.name) == c.SecretHash && client.session != r.Session {
					*client = testClient{name: client.name, session: r.Session}
				}
			}
		case *engine.RunStarted:
			g.lastStartedRun = commands[i]
		case *engine.Leased:
			g.recordLeaseToken(commands[i], r)
		}
	}
}

func (g *logGenerator) recordEvents(events []engine.Event) {
	for _, e := range events {
		if e.Kind == engine.EventGranted || e.Kind == engine.EventConverted {
			g.recentGrants = append(g.recentGrants, grantRef{e.Session, e.Owner, e.Path, e.Token})
			if len(g.recentGrants) > 12 {
				g.recentGrants = g.recentGrants[1:]
			}
		}
		if e.Kind == engine.EventValueSet {
			g.valueVersions[e.Path] = e.Value.Version
		}
		if e.Kind == engine.EventACLSet {
			g.aclVersion++
		}
		if e.Kind == engine.EventRevoking {
			g.recentRevocations = append(g.recentRevocations[max(0, len(g.recentRevocations)-5):], revocationRef{e.Session, e.RevocationNumber})
		}
		if g.oneIn(6) {
			for _, client := range g.clients {
				if client.session == e.Session {
					client.seenThrough = e.Position
				}
			}
		}
	}
}

func secretHash(name string) [32]byte { return sha256.Sum256([]byte(name)) }
