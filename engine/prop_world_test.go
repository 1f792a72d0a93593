package engine

import (
	"time"

	"pgregory.net/rapid"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// world generates random logs. It applies them to its own engine as it goes, so that it can generate
// mostly valid commands along with some retries and invalid ones.
type world struct {
	known  *Engine
	limits Limits
	index  uint64
	term   uint64
	time   LogTime
	next   map[SessionID]uint64
	sent   []Command
	leases []AcquireLease
	// keys counts the ChangeKeys commands generated so far.
	keys int
	// federated enables routing commands.
	federated bool
}

func newWorld(limits Limits) *world {
	return &world{known: New(Config{Epoch: 1, Limits: limits}), limits: limits, term: 1, next: map[SessionID]uint64{}}
}

// apply applies an entry to the world's own engine.
func (w *world) apply(entry Entry) {
	w.known.Apply(entry)
	w.index = entry.Index
}

func (w *world) sessions() (all []*session) {
	for _, s := range cow.All(&w.known.sessions) {
		if s.lease == nil {
			all = append(all, s)
		}
	}
	return all
}

func (w *world) find(id SessionID) *session {
	s, _ := cow.Get(&w.known.sessions, id)
	return s
}

func (w *world) grants() (all []Grant) {
	for _, s := range w.sessions() {
		all = append(all, w.known.SessionGrants(s.id)...)
	}
	return all
}

func (w *world) waits() (all []Waiter) {
	for _, s := range w.sessions() {
		all = append(all, w.known.SessionWaiters(s.id)...)
	}
	return all
}

// rivals returns the grants that share a lock with another grant's pending conversion.
func (w *world) rivals() (all []Grant) {
	for _, waits := range w.waits() {
		for _, g := range w.grants() {
			if waits.ConvertingToken != 0 && g.Path == waits.Path && g.Token != waits.ConvertingToken {
				all = append(all, g)
			}
		}
	}
	return all
}

func smallLimits() Limits {
	return Limits{
		Sessions: 4, Locks: 4, RequestsPerLock: 5, LocksPerSession: 4, WaitsPerSession: 3, DeadlinesPerEntry: 2, CleanupsPerEntry: 2,
		ValueBytes: 12,
	}
}

// pick returns a roughly uniform number below n. rapid's default bias toward small numbers would give
// poor coverage.
func pick(t *rapid.T, n int, label string) int {
	return rapid.IntRange(0, 1<<24).Draw(t, label) % n
}

func oneOf[T any](t *rapid.T, items []T, label string) T { return items[pick(t, len(items), label)] }

func (w *world) command(t *rapid.T) Command {
	kind := pick(t, 100, "kind")
	term := w.term
	if pick(t, 20, "stale") == 0 {
		term--
	}
	if list, _ := w.known.ACL(); pick(t, 60, "acl") == 0 || len(list.Rules) > 1 && pick(t, 4, "back") == 0 {
		return w.aclOne(t)
	}
	if w.federated && pick(t, 7, "routes") == 2 {
		return w.routesOne(t)
	}
	if pick(t, 7, "lease") == 3 {
		return w.leaseOne(t)
	}
	if pick(t, 14, "keys") == 5 {
		return w.keysOne(t)
	}
	if pick(t, 8, "record") == 4 {
		return w.recordOne(t)
	}
	if pick(t, 9, "other") == 0 {
		return w.otherOne(t)
	}
	switch {
	case kind < 3:
		return w.rulesOne(t)
	case kind < 7:
		return w.cycleOne(t)
	case kind < 27:
		return w.acquireOne(t)
	case kind < 29 && len(w.grants()) > 0:
		g := oneOf(t, w.grants(), "grant")
		return &Extend{Request: w.goodHeader(g.Session), Owner: g.Owner, Path: g.Path, Token: g.Token, Hold: w.span(t)}
	case kind < 36:
		return w.releaseOne(t)
	case kind < 43:
		return w.convertOne(t)
	case kind < 48:
		return w.setOne(t)
	case kind < 55 || len(w.sessions()) == 0:
		return w.openOne(t)
	case kind < 63:
		return w.cancelOne(t)
	case kind < 71 && len(w.sent) > 0:
		return oneOf(t, w.sent[max(0, len(w.sent)-12):], "retry")
	case kind < 75:
		return &Tick{Term: term}
	case kind < 76:
		return &RaiseClusterVersion{Term: term, Version: MaxClusterVersion}
	case kind < 80:
		return &Unresponsive{Term: term, Session: w.someSession(t), HeartbeatAge: w.span(t)}
	case kind < 83:
		return &Alive{Term: term, Session: w.someSession(t)}
	case kind < 87:
		return &ExpireSession{Term: term, Session: w.someSession(t)}
	case kind < 94:
		return &EndSession{w.header(t)}
	default:
		return &BecomeLeader{Node: "n", Term: term}
	}
}

func (w *world) span(t *rapid.T) time.Duration {
	return time.Duration(1+pick(t, 12, "seconds")) * time.Second
}

func (w *world) someSession(t *rapid.T) SessionID {
	if len(w.sessions()) > 0 && pick(t, 10, "known") > 0 {
		return oneOf(t, w.sessions(), "session").id
	}
	return SessionID(1 + pick(t, 9, "session"))
}

func (w *world) openOne(t *rapid.T) Command {
	c := &OpenSession{TTL: 3 * time.Second, Grace: time.Second, Principal: "p"}
	c.SecretHash[0] = byte((1 + pick(t, 200, "secret")))
	if len(w.sessions()) > 0 && pick(t, 3, "again") == 0 {
		c.SecretHash = oneOf(t, w.sessions(), "session").secretHash
	}
	if pick(t, 10, "stranger") == 0 {
		c.Principal = "q"
	}
	for range pick(t, 4, "outers") {
		c.EnclosingOwners = append(c.EnclosingOwners, EnclosingOwner{w.someSession(t), OwnerID(1 + pick(t, 2, "outer owner"))})
	}
	return c
}

func (w *world) header(t *rapid.T) Request {
	id := w.someSession(t)
	s := w.find(id)
	if s == nil {
		return Request{Session: id, Sequence: 1}
	}
	q := max(w.next[id], s.lastSequence) + 1
	r := Request{Session: id, Sequence: q}
	switch pick(t, 20, "header") {
	case 0:
		r.Sequence = uint64(1 + pick(t, int(q)+70, "sequence"))
	case 1:
		r.Sequence += ReplyWindow + s.ackedThrough - min(q, ReplyWindow+s.ackedThrough) // the last sequence in the window
	}
	w.next[id] = max(q, min(r.Sequence, q+3))
	r.AckedThrough = r.Sequence - 1
	r.AckedThrough -= min(r.AckedThrough, oneOf(t, []uint64{0, 1, 2, 3, 30, 100}, "behind"))
	switch pick(t, 4, "seen") {
	case 0:
		r.EventsSeenThrough = Position{Index: w.index, Ordinal: 1 << 31} // everything so far
	case 1:
		if len(s.endedWaits) > 0 {
			r.EventsSeenThrough = s.endedWaits[0].Position
		}
	}
	return r
}

var (
	propModes = []Mode{Shared, Exclusive, Shared, Shared, IntentShared, IntentExclusive, SharedIntentExclusive}
	propPaths = []string{"/a", "/a/b", "/a/c", "/c", "/d"}
)

// cycleOne tries to generate a deadlock by having a holder request a lock that one of its waiters holds.
func (w *world) cycleOne(t *rapid.T) Command {
	for _, waits := range w.waits() {
		for _, has := range w.grants() {
			for _, held := range w.grants() {
				theirs := has.Session == waits.Session && has.Owner == waits.Owner
				if theirs && held.Path == waits.Path && has.Path != held.Path && w.find(held.Session).state != SessionExpired {
					return &Acquire{Request: w.goodHeader(held.Session), Owner: held.Owner, Path: has.Path, Mode: Exclusive, Wait: WaitForever}
				}
			}
		}
	}
	return w.acquireOne(t)
}

func (w *world) acquireOne(t *rapid.T) Command {
	c := &Acquire{
		Request: w.header(t), Owner: OwnerID((1 + pick(t, 2, "owner"))), Path: oneOf(t, propPaths, "path"), Mode: oneOf(t, propModes, "mode"),
	}
	switch pick(t, 4, "wait") {
	case 0:
	case 1:
		c.Wait = WaitForever
	default:
		c.Wait = Waiting(w.span(t))
	}
	if pick(t, 3, "holds") == 0 {
		c.Hold = w.span(t)
	}
	if pick(t, 3, "delays") == 0 {
		c.LockDelay = w.span(t)
	}
	c.Persistent = pick(t, 12, "persistent") == 0
	c.Priority = uint32(pick(t, 3, "priority"))
	if pick(t, 6, "permits") == 0 {
		c.Path, c.Mode, c.TotalPermits = "/d", mode.Permit, uint32(3-pick(t, 8, "other number")/7)
		c.Permits = uint32(1 + pick(t, int(c.TotalPermits), "of them"))
	}
	if pick(t, 5, "several") == 0 {
		for _, path := range propPaths {
			if path > c.Path && pick(t, 2, "and") == 0 {
				c.AdditionalLocks = append(c.AdditionalLocks, LockRequest{Path: path, Mode: oneOf(t, propModes, "mode")})
			}
		}
	}
	return c
}

func (w *world) rulesOne(t *rapid.T) Command {
	return &SetRules{
		Request: w.header(t), Path: oneOf(t, []string{"/a", "/a", "/a/b", "/c", "/", "/"}, "path"), Hierarchy: Switch(pick(t, 3, "hierarchy")),
		Policy: Policy(pick(t, 6, "policy")), DeadlockScheme: oneOf(t, []Scheme{
			0, 0, Detect, Detect, Timeout, WaitDie, WoundWait, Ordered,
		}, "scheme"),
		AgingStep: time.Duration(pick(t, 3, "step")) * time.Second, Seed: uint64(pick(t, 3, "seed")),
	}
}

func (w *world) releaseOne(t *rapid.T) Command {
	if len(w.grants()) == 0 || pick(t, 10, "wrong") == 0 {
		return &Release{Request: w.header(t), Owner: 1, Path: oneOf(t, propPaths, "path"), Token: w.known.lastToken + 1}
	}
	g := oneOf(t, w.grants(), "grant")
	return &Release{Request: w.goodHeader(g.Session), Owner: g.Owner, Path: g.Path, Token: g.Token}
}

func (w *world) convertOne(t *rapid.T) Command {
	c := &Convert{Owner: 1, Path: oneOf(t, propPaths, "path"), Token: w.known.lastToken + 1, Mode: oneOf(t, propModes, "mode")}
	if len(w.grants()) == 0 || pick(t, 15, "wrong") == 0 {
		c.Request = w.header(t)
	} else {
		g := oneOf(t, w.grants(), "grant")
		if rivals := w.rivals(); len(rivals) > 0 && pick(t, 4, "rival") > 0 {
			g = oneOf(t, rivals, "rival's grant")
		}
		c.Request, c.Owner, c.Path, c.Token = w.goodHeader(g.Session), g.Owner, g.Path, g.Token
	}
	if pick(t, 3, "waits") > 0 {
		c.Wait = Waiting(w.span(t))
	}
	if len(w.rivals()) > 0 || pick(t, 2, "upgrades") == 0 {
		c.Mode = Exclusive
	}
	return c
}

func (w *world) cancelOne(t *rapid.T) Command {
	if len(w.waits()) == 0 || pick(t, 2, "wrong") == 0 {
		h := w.header(t)
		return &Cancel{Request: h, TargetSequence: h.Sequence + 2 - min(h.Sequence+1, uint64(pick(t, 7, "back")))}
	}
	waits := oneOf(t, w.waits(), "waits")
	return &Cancel{Request: w.goodHeader(waits.Session), TargetSequence: waits.Sequence}
}

// setOne generates a SetValue command with an optional fencing token and an optional version check.
func (w *world) setOne(t *rapid.T) Command {
	c := &SetValue{Request: w.header(t), Path: oneOf(t, propPaths, "path"), Data: "values"[:pick(t, 7, "bytes")]}
	if len(w.grants()) > 0 && pick(t, 3, "fenced") > 0 {
		g := oneOf(t, w.grants(), "grant")
		c.Path, c.Token = g.Path, g.Token
		c.Ephemeral = c.Data != "" && pick(t, 2, "goes") == 0
	}
	if pick(t, 3, "checked") == 0 {
		l, _ := cow.Get(&w.known.locks, c.Path)
		c.CheckVersion, c.IfVersion = true, l.version()+Version(pick(t, 3, "too late")/2)
	}
	return c
}

// goodHeader returns the header of a session's next request.
func (w *world) goodHeader(id SessionID) Request {
	s := w.find(id)
	q := max(w.next[id], s.lastSequence) + 1
	w.next[id] = q
	return Request{Session: id, Sequence: q, AckedThrough: max(s.ackedThrough, q-min(q, 5))}
}

// entry generates the next entry. Its commands are all based on the same state, so later ones may be
// invalid by the time they run.
func (w *world) entry(t *rapid.T, commands int) Entry {
	if pick(t, 30, "election") == 0 {
		w.term++
	}
	w.time += LogTime(oneOf(t, []time.Duration{0, 0, 0, time.Second, time.Second, 2 * time.Second, 7 * time.Second}, "passes"))
	entry := Entry{Index: w.index + 1 + uint64(pick(t, 21, "gap")/20), Term: w.term, Batch: Batch{Time: w.time}}
	for range commands {
		c := w.command(t)
		entry.Commands = append(entry.Commands, c)
		w.sent = append(w.sent, c)
	}
	return entry
}

// log generates and applies a random log.
func (w *world) log(t *rapid.T, entries, mostCommands int) (log []Entry) {
	for range entries {
		entry := w.entry(t, 1+pick(t, mostCommands, "commands"))
		w.apply(entry)
		log = append(log, entry)
	}
	return log
}

// leaseOne generates a new lease request, or retries, extends or releases a recent lease.
func (w *world) leaseOne(t *rapid.T) Command {
	if len(w.leases) == 0 || pick(t, 5, "new lease") < 2 {
		a := w.acquireOne(t).(*Acquire)
		c := AcquireLease{
			SecretHash: hashOf(len(w.leases)), Principal: oneOf(t, []string{"p", "p", "q", "r"}, "principal"),
			Path: a.Path, Mode: a.Mode, Permits: a.Permits, TotalPermits: a.TotalPermits, AdditionalLocks: a.AdditionalLocks,
			Wait: a.Wait, Priority: a.Priority, LockDelay: a.LockDelay,
			CheckVersion: pick(t, 5, "checked") == 0,
		}
		if pick(t, 12, "without end") != 11 {
			c.Hold = w.span(t)
		}
		if c.Mode == Exclusive {
			c.Data = "val"[:pick(t, 4, "bytes")]
		}
		w.leases = append(w.leases, c)
		if pick(t, 10, "late") != 9 {
			return &c
		}
	}
	c := oneOf(t, w.leases[max(0, len(w.leases)-3):], "lease")
	if pick(t, 6, "passed on") == 5 {
		c.Principal = "q"
	}
	path := oneOf(t, []string{"", c.Path, c.Path, "/d"}, "condition")
	adopter := oneOf(t, []uint64{0, 0, 1, 2}, "adopter")
	switch pick(t, 4, "what") {
	case 0:
		return &ExtendLease{
			SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Hold: w.span(t), Nonce: uint64(pick(t, 3, "nonce")), Adopter: adopter,
		}
	case 1:
		return &ReleaseLease{SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Adopter: adopter}
	default:
		return &c
	}
}

// aclOne generates an ACL change. Most are permissive, because restrictive lists reduce coverage.
func (w *world) aclOne(t *rapid.T) Command {
	all, some := authz.Rule{Principal: "*", Path: "/", Permissions: authz.Admin},
		authz.Rule{Principal: "p", Path: "/a", Permissions: authz.Acquire}
	lists := [][]authz.Rule{{all}, {all}, nil, {{Principal: "q", Path: "/", Permissions: authz.Admin}, some}, {some}}
	_, version := w.known.ACL()
	c := &SetACL{Request: w.header(t), Version: version, AllowLockout: pick(t, 4, "sure") > 0}
	c.ACL.Rules = lists[pick(t, len(lists), "list")]
	if pick(t, 3, "quota") == 0 {
		c.ACL.Quotas = []authz.Quota{{
			Principal: "p", Sessions: uint32(pick(t, 4, "sessions")), Locks: 1 + uint32(pick(t, 4, "locks")), Waiters: uint32(pick(t, 3, "waiters")),
		}}
		if pick(t, 2, "namespace") == 0 {
			c.ACL.Quotas = []authz.Quota{{Namespace: oneOf(t, []string{"/", "/a"}, "of"), Locks: 1 + uint32(pick(t, 4, "in use"))}}
		}
	}
	for _, s := range w.sessions() {
		if w.known.PermissionsOf(s.client.Principal).Operator() && s.state != SessionExpired {
			c.Request = w.goodHeader(s.id)
			return c
		}
	}
	return &OpenSession{SecretHash: [32]byte{201 + byte(pick(t, 9, "secret"))}, TTL: 3 * time.Second, Grace: time.Second, Principal: "q"}
}

// otherOne generates a revocation or its confirmation.
func (w *world) otherOne(t *rapid.T) Command {
	if pick(t, 7, "other") < 3 {
		return w.revokeOne(t)
	}
	return w.seenOne(t)
}

// held returns all grants, including those without an owner.
func (w *world) held() (all []Grant) {
	for l := range w.known.View().Locks("", "") {
		all = append(all, l.Holders...)
	}
	return all
}

func (w *world) revokeOne(t *rapid.T) Command {
	c := &Revoke{
		Request: w.header(t), Path: oneOf(t, propPaths, "path"), Token: w.known.lastToken + 1,
		Immediate: pick(t, 4, "now") == 0, Reason: oneOf(t, []string{"", "it is stuck"}, "reason"),
	}
	if held := w.held(); len(held) > 0 && pick(t, 10, "wrong") > 0 {
		g := oneOf(t, held, "grant")
		if converting := w.converting(); len(converting) > 0 && pick(t, 2, "converting") == 0 {
			g = oneOf(t, converting, "grant that waits for its conversion")
		}
		c.Path, c.Token = g.Path, g.Token
	}
	return c
}

// converting returns the grants with a waiting conversion.
func (w *world) converting() (all []Grant) {
	for _, waits := range w.waits() {
		for _, g := range w.grants() {
			if waits.ConvertingToken == g.Token {
				all = append(all, g)
			}
		}
	}
	return all
}

func (w *world) seenOne(t *rapid.T) Command {
	for _, g := range w.grants() {
		if g.RevocationNumber != 0 && pick(t, 3, "responses") > 0 {
			return &AckRevocation{Request: w.goodHeader(g.Session), RevocationNumber: g.RevocationNumber}
		}
	}
	return &AckRevocation{Request: w.header(t), RevocationNumber: 1 + uint64(pick(t, 9, "number"))}
}
