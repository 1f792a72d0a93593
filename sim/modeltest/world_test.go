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

// world generates random logs that include valid and invalid commands, retries, client failures,
// leader changes and irregular timestamps.
type world struct {
	rng    *rand.Rand
	time   engine.LogTime
	term   uint64
	leads  bool
	people []*testClient
	paths  []string
	tokens []held
	// versions are the versions of the most recently written values.
	versions map[string]engine.Version
	marks    []mark
	// wild controls how often invalid commands are generated. Here and below, n means one in n and 0 means never.
	wild int
	// rules controls how often lock policies are changed.
	rules int
	// acls controls how often the ACL is changed. acl is the current ACL version.
	acls int
	acl  uint64
	// pools turns about half of the locks into semaphores.
	pools bool
	// patient makes clients wait without a limit, so that deadlocks occur.
	patient bool
	// calm keeps sessions alive, so that most grants are released normally.
	calm bool
	// hoards makes clients accumulate resources without releasing them.
	hoards bool
	// leases controls how often lease commands are generated.
	leases  int
	callers []*caller
	// keys controls how often key commands are generated. key returns a key's current state.
	keys    int
	key     func(path string) history.KeyState
	changes []*engine.ChangeKeys
	// records controls how often rate limit and run-once commands are generated.
	records int
	sent    []engine.Command
	// started is the most recent successful StartRun command. It is cleared once a follow-up command is generated.
	started engine.Command
	// moves controls how often range move commands are generated. engine returns the current state.
	moves  int
	engine func() *engine.Engine
	// onlyDrains restricts range moves to the commands that drainStep generates.
	onlyDrains bool
}

type held struct {
	session engine.SessionID
	owner   engine.OwnerID
	path    string
	token   engine.Token
}

type mark struct {
	session engine.SessionID
	number  uint64
}

// testClient is a client with one session at a time.
type testClient struct {
	name     string
	session  engine.SessionID
	sequence uint64
	acked    uint64
	seen     engine.Position
	past     []engine.Command
}

func newWorld(rng *rand.Rand) *world {
	w := &world{rng: rng, term: 1, versions: map[string]engine.Version{}, wild: []int{0, 20, 5}[rng.IntN(3)]}
	w.rules, w.pools, w.patient = []int{0, 8, 40, 40}[rng.IntN(4)], rng.IntN(3) == 0, rng.IntN(2) == 0
	w.calm = w.rules > 0 && w.wild == 0
	for i := range 1 + rng.IntN(6) {
		w.people = append(w.people, &testClient{name: fmt.Sprintf("p%d", i)})
	}
	for i := range 1 + rng.IntN(9) {
		w.paths = append(w.paths, []string{"/a", "/a/b", "/a/b-c", "/a/b/c", "/b", "/b/ä", "/a/b/c/d", "/a/b/e", "/c"}[i])
	}
	return w
}

func (w *world) chance(n int) bool { return w.rng.IntN(n) == 0 }

func pick[T any](w *world, list ...T) T { return list[w.rng.IntN(len(list))] }

// entry generates the next log entry.
func (w *world) entry(index uint64) engine.Entry {
	if w.chance(25) {
		w.term++
		w.leads = false
	}
	switch {
	case w.chance(3):
		w.time += engine.LogTime(w.rng.Int64N(int64(3 * time.Second)))
	case w.chance(40):
		w.time += engine.LogTime(w.rng.Int64N(int64(20 * time.Second)))
	case w.chance(2):
		w.time += engine.LogTime(w.rng.Int64N(int64(5 * time.Millisecond)))
	}
	e := engine.Entry{Index: index, Term: w.term, Batch: engine.Batch{Time: w.time}}
	if w.chance(30) {
		e.Time -= min(e.Time, engine.LogTime(time.Second)) // simulate a clock that is behind
	}
	if !w.leads {
		w.leads = true
		e.Commands = append(e.Commands, &engine.BecomeLeader{Node: pick(w, "n1", "n2", "n3"), Term: w.term})
		if !w.chance(4) {
			return e
		}
	}
	for range pick(w, 0, 1, 1, 1, 2, 3, 8) {
		e.Commands = append(e.Commands, w.command())
	}
	return e
}

func (w *world) command() engine.Command {
	p := pick(w, w.people...)
	switch n := w.rng.IntN(100); {
	case w.records > 0 && w.chance(w.records):
		return w.onRecords(p)
	case w.keys > 0 && w.chance(w.keys):
		return w.changeKeys(p)
	case w.leases > 0 && w.chance(w.leases):
		return w.lease(p)
	case w.wild > 0 && w.chance(w.wild):
		return w.nonsense(p)
	case w.calm && p.session != 0 && n < 24 && !w.chance(40): // leave sessions alone
	case n < 7:
		return &engine.Tick{Term: w.someTerm()}
	case n < 8:
		return &engine.RaiseClusterVersion{Term: w.someTerm(), Version: engine.MaxClusterVersion}
	case n < 12 || p.session == 0:
		return &engine.OpenSession{
			SecretHash: secret(p.name), TTL: pick(w, 3*time.Second, 10*time.Second), Grace: pick(w, time.Second, 2*time.Second),
			Principal: w.principalOf(p), Label: pick(w, "", "l"), EnclosingOwners: w.outers(),
		}
	case n < 19:
		return &engine.Unresponsive{Term: w.someTerm(), Session: p.session, HeartbeatAge: time.Duration(1 + w.rng.Int64N(int64(4*time.Second)))}
	case n < 22:
		return &engine.Alive{Term: w.someTerm(), Session: p.session}
	case n < 24:
		return &engine.ExpireSession{Term: w.someTerm(), Session: p.session}
	case n < 34 && len(p.past) > 0:
		return pick(w, p.past...) // a retry
	}
	c := w.request(p)
	p.past = append(p.past, c)
	if len(p.past) > 10 {
		p.past = p.past[1:]
	}
	return c
}

// outers picks outer owners for a nested session, mostly from other clients.
func (w *world) outers() (outers []engine.EnclosingOwner) {
	for range pick(w, 0, 0, 1, 1, 2) {
		outers = append(outers, engine.EnclosingOwner{Session: pick(w, w.people...).session, Owner: engine.OwnerID(1 + w.rng.IntN(2))})
	}
	return outers
}

func (w *world) request(p *testClient) engine.Command {
	r := w.header(p)
	if w.moves > 0 && w.chance(w.moves) {
		if w.onlyDrains {
			return w.drainStep(r)
		}
		return w.move(r)
	}
	if r.Sequence > 1 && w.chance(9) {
		return w.revocation(r)
	}
	if w.rules > 0 && (w.chance(w.rules) || r.Sequence == 1) {
		return w.setRules(r)
	}
	if w.hoards && (w.acl > 0 || p == w.people[0]) && !w.chance(6) {
		return w.hoard(p, r)
	}
	if w.acls > 0 && w.chance(w.acls) {
		return w.setACL(r)
	}
	switch n := w.rng.IntN(100); {
	case w.calm && n < 10 && !w.chance(20): // clients do not leave
	case n < 2:
		return &engine.EndSession{Request: r}
	case n < 14:
		return &engine.Cancel{Request: r, TargetSequence: max(1, r.Sequence-uint64(w.rng.IntN(8))+uint64(w.rng.IntN(3)))}
	case n < 22:
		return w.setValue(r)
	case n < 54 && len(w.tokens) > 0:
		h := pick(w, w.tokens...)
		if w.chance(10) {
			h.owner = engine.OwnerID(1 + w.rng.IntN(3))
		}
		for _, q := range w.people {
			if q.session == h.session {
				r = w.header(q)
			}
		}
		if w.chance(6) {
			hold := pick(w, 0, time.Millisecond, time.Second, 4*time.Second, 20*time.Second, engine.MaxHold+1)
			return &engine.Extend{Request: r, Owner: h.owner, Path: h.path, Token: h.token, Hold: hold}
		}
		if w.chance(3) {
			c := &engine.Convert{Request: r, Owner: h.owner, Path: h.path, Token: h.token, Mode: w.mode(), Wait: w.wait()}
			if w.chance(2) {
				c.Mode = engine.Exclusive
			}
			return c
		}
		return &engine.Release{Request: r, Owner: h.owner, Path: h.path, Token: h.token}
	}
	c := &engine.Acquire{
		Request: r, Owner: engine.OwnerID(1 + w.rng.IntN(3)), Wait: w.wait(),
		Hold:      pick(w, 0, 0, time.Millisecond, time.Second, 4*time.Second),
		LockDelay: pick(w, 0, 0, 1, time.Second, 4*time.Second), Persistent: w.chance(12),
	}
	if w.calm && !w.chance(10) {
		c.Hold, c.LockDelay = 0, 0
	}
	if w.rules > 0 {
		c.Priority = w.rng.Uint32N(4)
	}
	requested := w.requested()
	c.Path, c.Mode, c.Permits, c.TotalPermits, c.AdditionalLocks = requested[0].Path, requested[0].Mode,
		requested[0].Permits, requested[0].TotalPermits, requested[1:]
	return c
}

// hoard generates commands that use up limited resources. It starts by making the first client an operator.
func (w *world) hoard(p *testClient, r engine.Request) engine.Command {
	if w.acl == 0 {
		return &engine.SetACL{Request: r, ACL: authz.ACL{Rules: []authz.Rule{
			{Principal: "p0", Path: "/", Permissions: authz.Admin},
			{Principal: "*", Path: "/a", Permissions: authz.Admin},
			{Principal: "p1", Path: "/p1", Permissions: authz.Admin},
			{Principal: "p2", Path: "/p2", Permissions: authz.Admin},
		}}}
	}
	path := fmt.Sprintf("/%s/%d", w.principalOf(p), w.rng.IntN(60))
	switch w.rng.IntN(5) {
	case 0:
		return &engine.SetValue{Request: r, Path: path, Data: "value"}
	case 1:
		return &engine.EndSession{Request: r}
	case 2:
		return &engine.Acquire{
			Request: r, Owner: engine.OwnerID(r.Sequence), Path: "/a", Mode: engine.Shared,
			AdditionalLocks: []engine.LockRequest{{Path: path, Mode: engine.Shared}},
			Persistent:      w.chance(2), LockDelay: time.Minute,
		}
	default:
		return &engine.Acquire{Request: r, Owner: engine.OwnerID(r.Sequence), Path: "/a", Mode: engine.Exclusive, Wait: engine.WaitForever}
	}
}

// requested generates the locks for an acquire request, usually just one.
func (w *world) requested() []engine.LockRequest {
	var requested []engine.LockRequest
	paths := []string{pick(w, w.paths...)}
	if w.rules > 0 && w.chance(3) {
		paths = append(paths, pick(w, w.paths...), pick(w, w.paths...))
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		want := engine.LockRequest{Path: path, Mode: w.mode()}
		if w.pools && w.chance(2) {
			want.Mode, want.Permits, want.TotalPermits = mode.Permit, 1+w.rng.Uint32N(3), 3
			if w.chance(20) {
				want.TotalPermits = 4
			}
		}
		requested = append(requested, want)
	}
	return requested
}

// setRules changes a cluster, namespace or lock policy.
func (w *world) setRules(r engine.Request) engine.Command {
	c := &engine.SetRules{Request: r, Path: pick(w, "/", "/a", "/b", pick(w, w.paths...))}
	if r.Sequence%8 == 0 {
		c.Hierarchy = engine.SwitchUnset
		return c
	}
	for *c == (engine.SetRules{Request: r, Path: c.Path}) {
		c.Hierarchy = pick(w, engine.SwitchUnchanged, engine.SwitchOn, engine.SwitchOn, engine.SwitchOff)
		c.Policy = pick(w, 0, 0, engine.PolicyFIFO, engine.PolicyPriority, engine.PolicyHybrid, engine.PolicyDeadline, engine.PolicyRandom)
		c.DeadlockScheme = pick(w, 0, 0, engine.SchemeTimeout, engine.SchemeDetect, engine.SchemeDetect, engine.SchemeDetect, engine.SchemeWaitDie, engine.SchemeWoundWait,
			engine.SchemeWoundWait, engine.SchemeOrdered)
		c.AgingStep = pick(w, 0, 0, time.Millisecond, time.Second)
		c.Seed = pick(w, 0, 0, w.rng.Uint64())
	}
	return c
}

// setValue writes or clears a value. Some writes are conditional on the last version seen.
func (w *world) setValue(r engine.Request) engine.Command {
	c := &engine.SetValue{Request: r, Path: pick(w, w.paths...), Data: pick(w, "", "a", "bb", "ccccc")}
	if len(w.tokens) > 0 && !w.chance(3) {
		h := pick(w, w.tokens...)
		c.Path, c.Token = h.path, h.token
		c.Ephemeral = c.Data != "" && w.chance(2)
	}
	if w.chance(3) {
		c.CheckVersion, c.IfVersion = true, w.versions[c.Path]
	}
	return c
}

func (w *world) revocation(r engine.Request) engine.Command {
	switch n := w.rng.IntN(10); {
	case n < 4 && len(w.tokens) > 0:
		h := pick(w, w.tokens...)
		return &engine.Revoke{Request: r, Path: h.path, Token: h.token, Immediate: w.chance(3)}
	case n < 9 && len(w.marks) > 0:
		m := pick(w, w.marks...)
		for _, q := range w.people {
			if q.session == m.session && !w.chance(5) {
				r = w.header(q)
			}
		}
		return &engine.AckRevocation{Request: r, RevocationNumber: m.number}
	default:
		return &engine.AckRevocation{Request: r, RevocationNumber: 1}
	}
}

func (w *world) mode() engine.Mode {
	return pick(w, engine.Shared, engine.Exclusive, engine.Shared, engine.Exclusive, engine.IntentShared, engine.IntentExclusive,
		engine.SharedIntentExclusive)
}

func (w *world) wait() engine.WaitTimeout {
	if w.patient && !w.chance(4) {
		return engine.WaitForever
	}
	return pick(w, engine.NoWait, engine.WaitForever, engine.WaitTimeout(time.Millisecond), engine.WaitTimeout(2*time.Second))
}

func (w *world) header(p *testClient) engine.Request {
	if !w.chance(20) {
		p.sequence++
	}
	r := engine.Request{
		Session: p.session, Sequence: p.sequence, AckedThrough: p.acked, EventsSeenThrough: p.seen,
	}
	if w.chance(4) {
		p.acked += min(uint64(w.rng.IntN(4)), p.sequence-min(p.sequence, p.acked+1))
	}
	if p.sequence > p.acked+60 {
		p.acked = p.sequence - uint64(w.rng.IntN(60))
	}
	r.AckedThrough = min(p.acked, max(r.Sequence, 1)-1)
	if w.chance(50) {
		r.Sequence += uint64(w.rng.IntN(70))
	}
	return r
}

// someTerm returns the current term or, occasionally, a different one.
func (w *world) someTerm() uint64 {
	if w.chance(20) {
		return w.term - 1
	}
	return w.term
}

// note updates each client's state with the results of its commands.
func (w *world) note(commands []engine.Command, results []engine.Result) {
	for i, r := range results {
		switch r := r.(type) {
		case *engine.Opened:
			c := commands[i].(*engine.OpenSession)
			for _, p := range w.people {
				if secret(p.name) == c.SecretHash && p.session != r.Session {
					*p = testClient{name: p.name, session: r.Session}
				}
			}
		case *engine.RunStarted:
			w.started = commands[i]
		case *engine.Leased:
			w.noteLease(commands[i], r)
		}
	}
}

func (w *world) recordEvents(events []engine.Event) {
	for _, e := range events {
		if e.Kind == engine.EventGranted || e.Kind == engine.EventConverted {
			w.tokens = append(w.tokens, held{e.Session, e.Owner, e.Path, e.Token})
			if len(w.tokens) > 12 {
				w.tokens = w.tokens[1:]
			}
		}
		if e.Kind == engine.EventValueSet {
			w.versions[e.Path] = e.Value.Version
		}
		if e.Kind == engine.EventACLSet {
			w.acl++
		}
		if e.Kind == engine.EventRevoking {
			w.marks = append(w.marks[max(0, len(w.marks)-5):], mark{e.Session, e.RevocationNumber})
		}
		if w.chance(6) {
			for _, p := range w.people {
				if p.session == e.Session {
					p.seen = e.Position
				}
			}
		}
	}
}

func secret(name string) [32]byte { return sha256.Sum256([]byte(name)) }
