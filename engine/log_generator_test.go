package engine

import (
	"time"

	"pgregory.net/rapid"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// logGenerator generates random logs. It applies them to its own engine as it goes, so that it can generate
// mostly valid commands along with some retries and invalid ones.
type logGenerator struct {
	engine          *Engine
	limits          Limits
	index           uint64
	term            uint64
	time            LogTime
	lastSequences   map[SessionID]uint64
	sentCommands    []Command
	leases          []AcquireLease
	keyCommandCount int
	routingEnabled  bool
}

func newLogGenerator(limits Limits) *logGenerator {
	return &logGenerator{engine: New(Config{Epoch: 1, Limits: limits}), limits: limits, term: 1, lastSequences: map[SessionID]uint64{}}
}

func (lg *logGenerator) apply(entry Entry) {
	lg.engine.Apply(entry)
	lg.index = entry.Index
}

func (lg *logGenerator) sessions() (all []*session) {
	for _, s := range cow.All(&lg.engine.sessions) {
		if s.lease == nil {
			all = append(all, s)
		}
	}
	return all
}

func (lg *logGenerator) findSession(id SessionID) *session {
	s, _ := cow.Get(&lg.engine.sessions, id)
	return s
}

func (lg *logGenerator) grants() (all []Grant) {
	for _, s := range lg.sessions() {
		all = append(all, lg.engine.SessionGrants(s.id)...)
	}
	return all
}

func (lg *logGenerator) waiters() (all []Waiter) {
	for _, s := range lg.sessions() {
		all = append(all, lg.engine.SessionWaiters(s.id)...)
	}
	return all
}

// grantsSharingConversion returns the grants that share a lock with another grant's pending conversion.
func (lg *logGenerator) grantsSharingConversion() (all []Grant) {
	for _, waits := range lg.waiters() {
		for _, g := range lg.grants() {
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

// randomInt returns a roughly uniform number below n. rapid's default bias toward small numbers would give
// poor coverage.
func randomInt(t *rapid.T, n int, label string) int {
	return rapid.IntRange(0, 1<<24).Draw(t, label) % n
}

func randomElement[T any](t *rapid.T, items []T, label string) T {
	return items[randomInt(t, len(items), label)]
}

func (lg *logGenerator) randomCommand(t *rapid.T) Command {
	kind := randomInt(t, 100, "kind")
	term := lg.term
	if randomInt(t, 20, "stale") == 0 {
		term--
	}
	if list, _ := lg.engine.ACL(); randomInt(t, 60, "acl") == 0 || len(list.Rules) > 1 && randomInt(t, 4, "back") == 0 {
		return lg.randomSetACL(t)
	}
	if lg.routingEnabled && randomInt(t, 7, "routes") == 2 {
		return lg.randomRoutingCommand(t)
	}
	if randomInt(t, 7, "lease") == 3 {
		return lg.randomLeaseCommand(t)
	}
	if randomInt(t, 14, "keys") == 5 {
		return lg.randomChangeKeys(t)
	}
	if randomInt(t, 8, "record") == 4 {
		return lg.randomRecordCommand(t)
	}
	if randomInt(t, 9, "other") == 0 {
		return lg.randomRevocationCommand(t)
	}
	switch {
	case kind < 3:
		return lg.randomSetRules(t)
	case kind < 7:
		return lg.randomDeadlockingAcquire(t)
	case kind < 27:
		return lg.randomAcquire(t)
	case kind < 29 && len(lg.grants()) > 0:
		g := randomElement(t, lg.grants(), "grant")
		return &Extend{Request: lg.validHeader(g.Session), Owner: g.Owner, Path: g.Path, Token: g.Token, Hold: lg.randomDuration(t)}
	case kind < 36:
		return lg.randomRelease(t)
	case kind < 43:
		return lg.randomConvert(t)
	case kind < 48:
		return lg.randomSetValue(t)
	case kind < 55 || len(lg.sessions()) == 0:
		return lg.randomOpen(t)
	case kind < 63:
		return lg.randomCancel(t)
	case kind < 71 && len(lg.sentCommands) > 0:
		return randomElement(t, lg.sentCommands[max(0, len(lg.sentCommands)-12):], "retry")
	case kind < 75:
		return &Tick{Term: term}
	case kind < 76:
		return &RaiseClusterVersion{Term: term, Version: MaxClusterVersion}
	case kind < 80:
		return &Unresponsive{Term: term, Session: lg.randomSessionID(t), HeartbeatAge: lg.randomDuration(t)}
	case kind < 83:
		return &Alive{Term: term, Session: lg.randomSessionID(t)}
	case kind < 87:
		return &ExpireSession{Term: term, Session: lg.randomSessionID(t)}
	case kind < 94:
		return &EndSession{lg.randomHeader(t)}
	default:
		return &BecomeLeader{Node: "n", Term: term}
	}
}

func (lg *logGenerator) randomDuration(t *rapid.T) time.Duration {
	return time.Duration(1+randomInt(t, 12, "seconds")) * time.Second
}

func (lg *logGenerator) randomSessionID(t *rapid.T) SessionID {
	if len(lg.sessions()) > 0 && randomInt(t, 10, "known") > 0 {
		return randomElement(t, lg.sessions(), "session").id
	}
	return SessionID(1 + randomInt(t, 9, "session"))
}

func (lg *logGenerator) randomOpen(t *rapid.T) Command {
	c := &OpenSession{TTL: 3 * time.Second, Grace: time.Second, Principal: "p"}
	c.SecretHash[0] = byte((1 + randomInt(t, 200, "secret")))
	if len(lg.sessions()) > 0 && randomInt(t, 3, "again") == 0 {
		c.SecretHash = randomElement(t, lg.sessions(), "session").secretHash
	}
	if randomInt(t, 10, "stranger") == 0 {
		c.Principal = "q"
	}
	for range randomInt(t, 4, "outers") {
		c.EnclosingOwners = append(c.EnclosingOwners, EnclosingOwner{lg.randomSessionID(t), OwnerID(1 + randomInt(t, 2, "outer owner"))})
	}
	return c
}

func (lg *logGenerator) randomHeader(t *rapid.T) Request {
	id := lg.randomSessionID(t)
	s := lg.findSession(id)
	if s == nil {
		return Request{Session: id, Sequence: 1}
	}
	q := max(lg.lastSequences[id], s.lastSequence) + 1
	r := Request{Session: id, Sequence: q}
	switch randomInt(t, 20, "header") {
	case 0:
		r.Sequence = uint64(1 + randomInt(t, int(q)+70, "sequence"))
	case 1:
		r.Sequence += ResponseWindow + s.ackedThrough - min(q, ResponseWindow+s.ackedThrough) // the last sequence in the window
	}
	lg.lastSequences[id] = max(q, min(r.Sequence, q+3))
	r.AckedThrough = r.Sequence - 1
	r.AckedThrough -= min(r.AckedThrough, randomElement(t, []uint64{0, 1, 2, 3, 30, 100}, "behind"))
	switch randomInt(t, 4, "seen") {
	case 0:
		r.EventsSeenThrough = Position{Index: lg.index, Ordinal: 1 << 31} // everything so far
	case 1:
		if len(s.waitOutcomes) > 0 {
			r.EventsSeenThrough = s.waitOutcomes[0].Position
		}
	}
	return r
}

var (
	generatedModes = []Mode{Shared, Exclusive, Shared, Shared, IntentShared, IntentExclusive, SharedIntentExclusive}
	generatedPaths = []string{"/a", "/a/b", "/a/c", "/c", "/d"}
)

// randomDeadlockingAcquire tries to generate a deadlock by having a holder request a lock that one
// of its waiters holds.
func (lg *logGenerator) randomDeadlockingAcquire(t *rapid.T) Command {
	for _, waits := range lg.waiters() {
		for _, has := range lg.grants() {
			for _, held := range lg.grants() {
				theirs := has.Session == waits.Session && has.Owner == waits.Owner
				if theirs && held.Path == waits.Path && has.Path != held.Path && lg.findSession(held.Session).state != SessionExpired {
					return &Acquire{Request: lg.validHeader(held.Session), Owner: held.Owner, Path: has.Path, Mode: Exclusive, Wait: WaitForever}
				}
			}
		}
	}
	return lg.randomAcquire(t)
}

func (lg *logGenerator) randomAcquire(t *rapid.T) Command {
	c := &Acquire{
		Request: lg.randomHeader(t), Owner: OwnerID((1 + randomInt(t, 2, "owner"))),
		Path: randomElement(t, generatedPaths, "path"), Mode: randomElement(t, generatedModes, "mode"),
	}
	switch randomInt(t, 4, "wait") {
	case 0:
	case 1:
		c.Wait = WaitForever
	default:
		c.Wait = WaitTimeout(lg.randomDuration(t))
	}
	if randomInt(t, 3, "holds") == 0 {
		c.Hold = lg.randomDuration(t)
	}
	if randomInt(t, 3, "delays") == 0 {
		c.LockDelay = lg.randomDuration(t)
	}
	c.Persistent = randomInt(t, 12, "persistent") == 0
	c.Priority = uint32(randomInt(t, 3, "priority"))
	if randomInt(t, 6, "permits") == 0 {
		c.Path, c.Mode, c.TotalPermits = "/d", mode.Permit, uint32(3-randomInt(t, 8, "other number")/7)
		c.Permits = uint32(1 + randomInt(t, int(c.TotalPermits), "of them"))
	}
	if randomInt(t, 5, "several") == 0 {
		for _, path := range generatedPaths {
			if path > c.Path && randomInt(t, 2, "and") == 0 {
				c.AdditionalLocks = append(c.AdditionalLocks, LockRequest{Path: path, Mode: randomElement(t, generatedModes, "mode")})
			}
		}
	}
	return c
}

func (lg *logGenerator) randomSetRules(t *rapid.T) Command {
	return &SetRules{
		Request: lg.randomHeader(t), Path: randomElement(t, []string{"/a", "/a", "/a/b", "/c", "/", "/"}, "path"),
		Hierarchy: RuleSwitch(randomInt(t, 3, "hierarchy")),
		Policy:    QueuePolicy(randomInt(t, 6, "policy")), DeadlockScheme: randomElement(t, []DeadlockScheme{
			0, 0, SchemeDetect, SchemeDetect, SchemeTimeout, SchemeWaitDie, SchemeWoundWait, SchemeOrdered,
		}, "scheme"),
		AgingStep: time.Duration(randomInt(t, 3, "step")) * time.Second, Seed: uint64(randomInt(t, 3, "seed")),
	}
}

func (lg *logGenerator) randomRelease(t *rapid.T) Command {
	if len(lg.grants()) == 0 || randomInt(t, 10, "wrong") == 0 {
		return &Release{Request: lg.randomHeader(t), Owner: 1, Path: randomElement(t, generatedPaths, "path"), Token: lg.engine.lastToken + 1}
	}
	g := randomElement(t, lg.grants(), "grant")
	return &Release{Request: lg.validHeader(g.Session), Owner: g.Owner, Path: g.Path, Token: g.Token}
}

func (lg *logGenerator) randomConvert(t *rapid.T) Command {
	c := &Convert{
		Owner: 1, Path: randomElement(t, generatedPaths, "path"), Token: lg.engine.lastToken + 1, Mode: randomElement(t, generatedModes, "mode"),
	}
	if len(lg.grants()) == 0 || randomInt(t, 15, "wrong") == 0 {
		c.Request = lg.randomHeader(t)
	} else {
		g := randomElement(t, lg.grants(), "grant")
		if rivals := lg.grantsSharingConversion(); len(rivals) > 0 && randomInt(t, 4, "rival") > 0 {
			g = randomElement(t, rivals, "rival's grant")
		}
		c.Request, c.Owner, c.Path, c.Token = lg.validHeader(g.Session), g.Owner, g.Path, g.Token
	}
	if randomInt(t, 3, "waits") > 0 {
		c.Wait = WaitTimeout(lg.randomDuration(t))
	}
	if len(lg.grantsSharingConversion()) > 0 || randomInt(t, 2, "upgrades") == 0 {
		c.Mode = Exclusive
	}
	return c
}

func (lg *logGenerator) randomCancel(t *rapid.T) Command {
	if len(lg.waiters()) == 0 || randomInt(t, 2, "wrong") == 0 {
		h := lg.randomHeader(t)
		return &Cancel{Request: h, TargetSequence: h.Sequence + 2 - min(h.Sequence+1, uint64(randomInt(t, 7, "back")))}
	}
	waits := randomElement(t, lg.waiters(), "waits")
	return &Cancel{Request: lg.validHeader(waits.Session), TargetSequence: waits.Sequence}
}

// randomSetValue generates a SetValue command with an optional fencing token and an optional version check.
func (lg *logGenerator) randomSetValue(t *rapid.T) Command {
	c := &SetValue{Request: lg.randomHeader(t), Path: randomElement(t, generatedPaths, "path"), Data: "values"[:randomInt(t, 7, "bytes")]}
	if len(lg.grants()) > 0 && randomInt(t, 3, "fenced") > 0 {
		g := randomElement(t, lg.grants(), "grant")
		c.Path, c.Token = g.Path, g.Token
		c.Ephemeral = c.Data != "" && randomInt(t, 2, "goes") == 0
	}
	if randomInt(t, 3, "checked") == 0 {
		l, _ := cow.Get(&lg.engine.locks, c.Path)
		c.CheckVersion, c.IfVersion = true, l.valueVersion()+Version(randomInt(t, 3, "too late")/2)
	}
	return c
}

// validHeader returns the header of a session's next request.
func (lg *logGenerator) validHeader(id SessionID) Request {
	s := lg.findSession(id)
	q := max(lg.lastSequences[id], s.lastSequence) + 1
	lg.lastSequences[id] = q
	return Request{Session: id, Sequence: q, AckedThrough: max(s.ackedThrough, q-min(q, 5))}
}

// randomEntry generates the next entry. Its commands are all based on the same state, so later ones may be
// invalid by the time they run.
func (lg *logGenerator) randomEntry(t *rapid.T, commands int) Entry {
	if randomInt(t, 30, "election") == 0 {
		lg.term++
	}
	lg.time += LogTime(randomElement(t, []time.Duration{0, 0, 0, time.Second, time.Second, 2 * time.Second, 7 * time.Second}, "passes"))
	entry := Entry{Index: lg.index + 1 + uint64(randomInt(t, 21, "gap")/20), Term: lg.term, Batch: Batch{Time: lg.time}}
	for range commands {
		c := lg.randomCommand(t)
		entry.Commands = append(entry.Commands, c)
		lg.sentCommands = append(lg.sentCommands, c)
	}
	return entry
}

// generateLog generates and applies a random log.
func (lg *logGenerator) generateLog(t *rapid.T, entries, mostCommands int) (log []Entry) {
	for range entries {
		entry := lg.randomEntry(t, 1+randomInt(t, mostCommands, "commands"))
		lg.apply(entry)
		log = append(log, entry)
	}
	return log
}

// randomLeaseCommand generates a new lease request, or retries, extends or releases a recent lease.
func (lg *logGenerator) randomLeaseCommand(t *rapid.T) Command {
	if len(lg.leases) == 0 || randomInt(t, 5, "new lease") < 2 {
		a := lg.randomAcquire(t).(*Acquire)
		c := AcquireLease{
			SecretHash: testHash(len(lg.leases)), Principal: randomElement(t, []string{"p", "p", "q", "r"}, "principal"),
			Path: a.Path, Mode: a.Mode, Permits: a.Permits, TotalPermits: a.TotalPermits, AdditionalLocks: a.AdditionalLocks,
			Wait: a.Wait, Priority: a.Priority, LockDelay: a.LockDelay,
			CheckVersion: randomInt(t, 5, "checked") == 0,
		}
		if randomInt(t, 12, "without end") != 11 {
			c.Hold = lg.randomDuration(t)
		}
		if c.Mode == Exclusive {
			c.Data = "val"[:randomInt(t, 4, "bytes")]
		}
		lg.leases = append(lg.leases, c)
		if randomInt(t, 10, "late") != 9 {
			return &c
		}
	}
	c := randomElement(t, lg.leases[max(0, len(lg.leases)-3):], "lease")
	if randomInt(t, 6, "passed on") == 5 {
		c.Principal = "q"
	}
	path := randomElement(t, []string{"", c.Path, c.Path, "/d"}, "condition")
	adopter := randomElement(t, []uint64{0, 0, 1, 2}, "adopter")
	switch randomInt(t, 4, "what") {
	case 0:
		return &ExtendLease{
			SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Hold: lg.randomDuration(t),
			Nonce: uint64(randomInt(t, 3, "nonce")), Adopter: adopter,
		}
	case 1:
		return &ReleaseLease{SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Adopter: adopter}
	default:
		return &c
	}
}

// randomSetACL generates an ACL change. Most are permissive, because restrictive lists reduce coverage.
func (lg *logGenerator) randomSetACL(t *rapid.T) Command {
	all, narrow := authz.Rule{Principal: "*", Path: "/", Permissions: authz.Admin},
		authz.Rule{Principal: "p", Path: "/a", Permissions: authz.Acquire}
	lists := [][]authz.Rule{{all}, {all}, nil, {{Principal: "q", Path: "/", Permissions: authz.Admin}, narrow}, {narrow}}
	_, version := lg.engine.ACL()
	c := &SetACL{Request: lg.randomHeader(t), Version: version, AllowLockout: randomInt(t, 4, "sure") > 0}
	c.ACL.Rules = lists[randomInt(t, len(lists), "list")]
	if randomInt(t, 3, "quota") == 0 {
		c.ACL.Quotas = []authz.Quota{{
			Principal: "p", Sessions: uint32(randomInt(t, 4, "sessions")), Locks: 1 + uint32(randomInt(t, 4, "locks")),
			Waiters: uint32(randomInt(t, 3, "waiters")),
		}}
		if randomInt(t, 2, "namespace") == 0 {
			c.ACL.Quotas = []authz.Quota{{Namespace: randomElement(t, []string{"/", "/a"}, "of"), Locks: 1 + uint32(randomInt(t, 4, "in use"))}}
		}
	}
	for _, s := range lg.sessions() {
		if lg.engine.PermissionsOf(s.client.Principal).IsOperator() && s.state != SessionExpired {
			c.Request = lg.validHeader(s.id)
			return c
		}
	}
	return &OpenSession{SecretHash: [32]byte{201 + byte(randomInt(t, 9, "secret"))}, TTL: 3 * time.Second, Grace: time.Second, Principal: "q"}
}

func (lg *logGenerator) randomRevocationCommand(t *rapid.T) Command {
	if randomInt(t, 7, "other") < 3 {
		return lg.randomRevoke(t)
	}
	return lg.randomAckRevocation(t)
}

// allGrants returns all grants, including those without an owner.
func (lg *logGenerator) allGrants() (all []Grant) {
	for l := range lg.engine.View().Locks("", "") {
		all = append(all, l.Holders...)
	}
	return all
}

func (lg *logGenerator) randomRevoke(t *rapid.T) Command {
	c := &Revoke{
		Request: lg.randomHeader(t), Path: randomElement(t, generatedPaths, "path"), Token: lg.engine.lastToken + 1,
		Immediate: randomInt(t, 4, "now") == 0, Reason: randomElement(t, []string{"", "it is stuck"}, "reason"),
	}
	if held := lg.allGrants(); len(held) > 0 && randomInt(t, 10, "wrong") > 0 {
		g := randomElement(t, held, "grant")
		if converting := lg.convertingGrants(); len(converting) > 0 && randomInt(t, 2, "converting") == 0 {
			g = randomElement(t, converting, "grant that waits for its conversion")
		}
		c.Path, c.Token = g.Path, g.Token
	}
	return c
}

func (lg *logGenerator) convertingGrants() (all []Grant) {
	for _, waits := range lg.waiters() {
		for _, g := range lg.grants() {
			if waits.ConvertingToken == g.Token {
				all = append(all, g)
			}
		}
	}
	return all
}

func (lg *logGenerator) randomAckRevocation(t *rapid.T) Command {
	for _, g := range lg.grants() {
		if g.RevocationNumber != 0 && randomInt(t, 3, "responses") > 0 {
			return &AckRevocation{Request: lg.validHeader(g.Session), RevocationNumber: g.RevocationNumber}
		}
	}
	return &AckRevocation{Request: lg.randomHeader(t), RevocationNumber: 1 + uint64(randomInt(t, 9, "number"))}
}
