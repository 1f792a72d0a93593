package engine

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// TestScenarios runs the data-driven tests in testdata/scenarios. See testdata/README.md for the syntax.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := newScenario(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			t.Helper()
			s.t = t
			return s.runDirective(d)
		})
		s.checkReplay()
	})
}

type scenario struct {
	t        *testing.T
	engine   *Engine
	limits   Limits
	log      []Entry
	term     uint64
	now      time.Duration
	sessions map[string]*scenarioSession
	// skipInvariants disables invariant checks, for tests in which an injected bug must show up in the responses.
	skipInvariants bool
}

type scenarioSession struct {
	id        SessionID
	sequence  uint64
	secret    [32]byte
	principal string
}

func newScenario(t *testing.T) *scenario {
	t.Helper()
	s := &scenario{t: t, limits: DefaultLimits(), term: 1, sessions: map[string]*scenarioSession{}}
	s.engine = New(Config{Epoch: 1, Limits: s.limits})
	return s
}

func (s *scenario) runDirective(d *datadriven.TestData) string {
	s.t.Helper()
	line := d.Cmd
	for _, arg := range d.CmdArgs {
		line += " " + arg.String()
	}
	w := parseDirective(s.t, line)
	switch d.Cmd {
	case "limit":
		s.setLimits(w)
		return ""
	case "at":
		now, err := time.ParseDuration(w.arg(1))
		require.NoError(s.t, err)
		s.now = now
		return ""
	case "term":
		s.term = w.numberOption("is", s.term)
		return ""
	case "batch":
		var commands []Command
		for l := range strings.Lines(d.Input) {
			commands = append(commands, s.parseCommand(parseDirective(s.t, l)))
		}
		return s.apply(commands...)
	case "note":
		s.engine.AdvanceIndex(w.numberOption("index", 0))
		return fmt.Sprintf("index %d\n", s.engine.Index())
	case "restore":
		return s.roundTripSnapshot()
	}
	if response, isRead := s.runReadDirective(w); isRead {
		return response
	}
	return s.apply(s.parseCommand(w))
}

func (s *scenario) setLimits(w directiveArgs) {
	require.Empty(s.t, s.log, "limits come first")
	for i, limit := range s.limits.encodedFields() {
		name := []string{"sessions", "locks", "requests", "holdings", "waits", "due", "freed", "values"}[i]
		*limit = uint32(w.numberOption(name, uint64(*limit)))
	}
	s.engine = New(Config{Epoch: 1, Limits: s.limits})
}

func (s *scenario) parseCommand(w directiveArgs) Command {
	s.t.Helper()
	switch w.arg(0) {
	case "leader":
		return &BecomeLeader{Node: w.arg(1), Term: w.numberOption("term", s.term)}
	case "tick":
		return &Tick{Term: w.numberOption("term", s.term)}
	case "raise":
		return &RaiseClusterVersion{
			Term: w.numberOption("term", s.term), Version: ClusterVersion(w.numberOption("to", uint64(MaxClusterVersion))),
		}
	case "open":
		return s.parseOpen(w)
	case "unresponsive":
		return &Unresponsive{
			Term: w.numberOption("term", s.term), Session: s.findSession(w).id, HeartbeatAge: w.durationOption("for", time.Second),
		}
	case "alive":
		return &Alive{Term: w.numberOption("term", s.term), Session: s.findSession(w).id}
	case "expire":
		return &ExpireSession{Term: w.numberOption("term", s.term), Session: SessionID(w.numberOption("session", uint64(s.findSession(w).id)))}
	case "end":
		return &EndSession{s.parseHeader(w)}
	case "acquire":
		return s.parseAcquire(w)
	case "release":
		return &Release{
			Request: s.parseHeader(w), Owner: OwnerID(w.numberOption("owner", 1)), Path: w.arg(2), Token: Token(w.numberOption("token", 0)),
		}
	case "extend":
		return &Extend{
			Request: s.parseHeader(w), Owner: OwnerID(w.numberOption("owner", 1)), Path: w.arg(2), Token: Token(w.numberOption("token", 0)),
			Hold: w.durationOption("hold", 0),
		}
	case "convert":
		c := &Convert{
			Request: s.parseHeader(w), Owner: OwnerID(w.numberOption("owner", 1)), Path: w.arg(2), Token: Token(w.numberOption("token", 0)),
			Mode: Mode(w.numberOption("mode", 0)), Wait: s.parseWait(w),
		}
		if m, found := enumByName[Mode](w.textOption("to", "")); found {
			c.Mode = m
		}
		return c
	case "set":
		c := &SetValue{
			Request: s.parseHeader(w), Path: w.arg(2), Token: Token(w.numberOption("token", 0)), Data: w.textOption("to", ""),
			IfVersion: Version(w.numberOption("version", 0)), Ephemeral: w.hasFlag("goes"),
		}
		_, c.CheckVersion = w.options["version"]
		return c
	case "revoke":
		return &Revoke{
			Request: s.parseHeader(w), Path: w.arg(2), Token: Token(w.numberOption("token", 0)),
			Immediate: w.hasFlag("now"), Reason: w.textOption("reason", ""),
		}
	case "revocation-seen":
		return &AckRevocation{Request: s.parseHeader(w), RevocationNumber: w.numberOption("number", 0)}
	case "lease", "extend-lease", "release-lease":
		return s.parseLeaseCommand(w)
	case "keys":
		return s.parseChangeKeys(w)
	case "take", "reset":
		return s.parseRateLimitCommand(w)
	case "start-run", "finish-run", "delete-run":
		return s.parseRunCommand(w)
	case "cancel":
		return &Cancel{Request: s.parseHeader(w), TargetSequence: w.numberOption("target", 0)}
	case "rules":
		return s.parseRules(w)
	case "require-routes", "init-routes", "activate", "cluster", "routes", "spread", "drain", "copy", "give", "accept":
		return s.parseRoutingCommand(w)
	case "acl":
		return s.parseSetACL(w)
	default:
		require.FailNow(s.t, "unknown directive", "%v", w.positional)
		return nil
	}
}

func (s *scenario) parseOpen(w directiveArgs) Command {
	name := w.arg(1)
	ss := &scenarioSession{secret: sha256.Sum256([]byte(name)), principal: w.textOption("principal", name)}
	if _, known := s.sessions[name]; !known {
		s.sessions[name] = ss
	}
	ttl := w.durationOption("ttl", DefaultTTL)
	c := &OpenSession{
		SecretHash: ss.secret, TTL: ttl, Grace: w.durationOption("grace", ttl*2/5), Principal: ss.principal, Label: w.textOption("label", ""),
	}
	for outer := range strings.FieldsFuncSeq(w.textOption("inside", ""), func(r rune) bool { return r == ',' }) {
		c.EnclosingOwners = append(c.EnclosingOwners, EnclosingOwner{s.sessions[outer].id, 1})
	}
	return c
}

// findSession looks up a session by name. An unknown name yields a session that was never opened.
func (s *scenario) findSession(w directiveArgs) *scenarioSession {
	s.t.Helper()
	if ss, known := s.sessions[w.arg(1)]; known {
		return ss
	}
	return &scenarioSession{id: 999, principal: w.arg(1)}
}

func (s *scenario) parseHeader(w directiveArgs) Request {
	ss := s.findSession(w)
	q := w.numberOption("seq", ss.sequence+1)
	ss.sequence = max(ss.sequence, q)
	return Request{
		Session:  SessionID(w.numberOption("session", uint64(ss.id))),
		Sequence: q, AckedThrough: w.numberOption("acked", 0), EventsSeenThrough: w.positionOption("seen"),
	}
}

func (s *scenario) parseAcquire(w directiveArgs) Command {
	c := &Acquire{
		Request: s.parseHeader(w), Owner: OwnerID(w.numberOption("owner", 1)), Path: w.arg(2), Mode: Exclusive,
		Hold: w.durationOption("hold", 0), LockDelay: w.durationOption("delay", 0),
	}
	c.Persistent = w.hasFlag("persistent")
	if w.hasFlag("shared") {
		c.Mode = Shared
	}
	if m, found := enumByName[Mode](w.textOption("mode", "")); found {
		c.Mode = m
	} else {
		c.Mode = Mode(w.numberOption("mode", uint64(c.Mode)))
	}
	c.Wait = s.parseWait(w)
	c.Priority = uint32(w.numberOption("priority", 0))
	if text, exists := w.options["permits"]; exists {
		c.Mode, c.Permits, c.TotalPermits = mode.Permit, parsePermits(s.t, text).Permits, parsePermits(s.t, text).TotalPermits
	}
	for _, more := range w.positional[3:] {
		if path, kind, found := strings.Cut(more, ":"); found {
			want := parsePermits(s.t, kind)
			if m, found := enumByName[Mode](kind); found {
				want.Mode = m
			}
			want.Path = path
			c.AdditionalLocks = append(c.AdditionalLocks, want)
		}
	}
	return c
}

// parsePermits parses "2/5" as two of five permits.
func parsePermits(t *testing.T, text string) LockRequest {
	t.Helper()
	w := LockRequest{Mode: mode.Permit}
	_, _ = fmt.Sscanf(text, "%d/%d", &w.Permits, &w.TotalPermits)
	return w
}

func (s *scenario) parseRules(w directiveArgs) Command {
	c := &SetRules{Request: s.parseHeader(w), Path: w.arg(2), AgingStep: w.durationOption("step", 0), Seed: w.numberOption("seed", 0)}
	switch w.textOption("hierarchy", "") {
	case "on":
		c.Hierarchy = SwitchOn
	case "off":
		c.Hierarchy = SwitchOff
	}
	if w.hasFlag("unset") {
		c.Hierarchy = SwitchUnset
	}
	c.Policy, _ = enumByName[queue.Policy](w.textOption("policy", ""))
	c.DeadlockScheme, _ = enumByName[DeadlockScheme](w.textOption("deadlocks", ""))
	return c
}

func (s *scenario) parseWait(w directiveArgs) WaitTimeout {
	if w.textOption("wait", "") == "forever" {
		return WaitForever
	}
	return WaitTimeout(w.durationOption("wait", 0))
}

// apply encodes, decodes and applies an entry, runs all checks, and returns the printed result.
func (s *scenario) apply(commands ...Command) string {
	s.t.Helper()
	data := AppendBatch(nil, Batch{Time: LogTime(s.now), Commands: commands})
	batch, err := DecodeBatch(data)
	require.NoError(s.t, err)
	require.Equal(s.t, commands, batch.Commands)
	entry := Entry{Index: s.engine.Index() + 1, Term: s.term, Batch: batch}
	s.log = append(s.log, entry)
	out := s.engine.Apply(entry)
	if !s.skipInvariants {
		require.NoError(s.t, s.engine.CheckInvariants())
	}
	s.roundTripSnapshot()

	var b strings.Builder
	for i, r := range out.Results {
		s.recordOpenedSession(commands[i], r)
		fmt.Fprintf(&b, "%v\n", r)
	}
	for _, ev := range out.Events {
		fmt.Fprintf(&b, "  %v\n", ev)
	}
	for _, change := range out.RunChanges {
		if change.Deleted {
			fmt.Fprintf(&b, "  deleted %s %s\n", change.Path, change.ID)
		} else if change.State == RunUnfinished {
			fmt.Fprintf(&b, "  %v\n", change.Run)
		}
	}
	return b.String()
}

func (s *scenario) recordOpenedSession(c Command, r Result) {
	opened, ok := r.(*Opened)
	if !ok {
		return
	}
	for _, ss := range s.sessions {
		if c.(*OpenSession).SecretHash == ss.secret && ss.id == 0 {
			ss.id = opened.Session
		}
	}
}

func (s *scenario) roundTripSnapshot() string {
	s.t.Helper()
	first, again := encodeSnapshot(s.t, s.engine), []byte(nil)
	restored, err := Restore(bytes.NewReader(first), Config{Epoch: 1, Limits: s.limits})
	if s.skipInvariants && errors.Is(err, ErrCorrupt) {
		return "restored\n" // an injected bug has corrupted the state, so skip the restore
	}
	require.NoError(s.t, err)
	if s.skipInvariants {
		s.engine = restored
		return "restored\n"
	}
	again = encodeSnapshot(s.t, restored)
	require.Equal(s.t, first, again)
	require.Equal(s.t, s.engine.Digest(), restored.Digest())
	s.engine = restored
	return "restored\n"
}

func encodeSnapshot(t require.TestingT, e *Engine) []byte {
	var b bytes.Buffer
	require.NoError(t, e.View().WriteSnapshot(&b))
	return b.Bytes()
}

// checkReplay applies the scenario's log to a fresh engine.
func (s *scenario) checkReplay() {
	s.t.Helper()
	fresh := New(Config{Epoch: 1, Limits: s.limits})
	for _, entry := range s.log {
		fresh.AdvanceIndex(entry.Index - 1)
		fresh.Apply(entry)
	}
	fresh.AdvanceIndex(s.engine.Index())
	require.Equal(s.t, s.engine.Digest(), fresh.Digest(), "a replay ends elsewhere")
}

// runReadDirective executes the directives that do not change the state.
func (s *scenario) runReadDirective(w directiveArgs) (string, bool) {
	s.t.Helper()
	var b strings.Builder
	e := s.engine
	switch w.arg(0) {
	case "lock":
		info, found := e.Lock(w.arg(1))
		if !found {
			return "free\n", true
		}
		printLock(&b, info)
	case "dry-run":
		if response, needsLog := e.DryRunKeys(s.parseChangeKeys(w)); !needsLog {
			return fmt.Sprintln(response), true
		}
		return "needs the log\n", true
	case "locks":
		for info := range e.View().Locks(w.textOption("at", ""), w.textOption("after", "")) {
			printLock(&b, info)
		}
	case "waiters":
		after := w.numberOption("after-waiter", 0)
		for waiter := range e.View().Waiters(w.textOption("at", ""), w.textOption("after", ""), WaiterID(after)) {
			fmt.Fprintf(&b, "%v\n", waiter)
		}
	case "session":
		s.printSession(&b, s.findSession(w).id)
	case "sessions":
		for info := range e.View().Sessions(SessionID(w.numberOption("after", 0))) {
			fmt.Fprintf(&b, "session=%d %v\n", info.ID, info.State)
		}
	case "due":
		if at, exists := e.NextDeadline(); exists {
			fmt.Fprintf(&b, "due at %v, now %v\n", time.Duration(at), time.Duration(e.Time()))
		} else {
			b.WriteString("nothing is due\n")
		}
	case "counts":
		fmt.Fprintf(&b, "%+v last token %d\n", e.Counts(), e.LastToken())
	case "runs":
		for run := range e.View().FilterFor(w.arg(1)).Runs("/", "", "") {
			fmt.Fprintln(&b, run)
		}
	case "usage":
		printUsage(&b, e)
	case "left":
		for l, principal := range e.View().FilterFor(w.arg(1)).Orphans(w.textOption("at", "/"),
			OrphanedResource{Path: w.textOption("after", "")}) {
			fmt.Fprintf(&b, "%v by %s\n", l, principal)
		}
	case "acl-of":
		list, version := e.View().FilterFor(w.arg(1)).ACL()
		for _, r := range list.Rules {
			fmt.Fprintf(&b, "%v\n", r)
		}
		fmt.Fprintf(&b, "version %d\n", version)
	case "filtered":
		printFilteredView(&b, e.View().FilterFor(w.arg(1)), w.textOption("explain", ""))
	case "deadlocks":
		for _, broken := range e.View().Deadlocks() {
			fmt.Fprintf(&b, "%v\n", broken)
		}
	case "rules-of":
		r, _ := e.View().RulesOf(w.arg(1))
		fmt.Fprintf(&b, "%v\n", r)
	case "table":
		printTable(&b, e.View().FilterFor(w.arg(1)))
	case "may-give":
		return formatTransferCheck(e.View(), Token(w.numberOption("number", 0))), true
	case "leadership":
		fmt.Fprintf(&b, "%s term=%d began=%v\n", e.Leadership().Node, e.Leadership().Term, time.Duration(e.Leadership().StartedAt))
	default:
		return "", false
	}
	return b.String(), true
}

func printLock(b *strings.Builder, info LockInfo) {
	fmt.Fprintf(b, "%s waiters=%d last token=%d\n", info.Path, info.Waiters, info.LastToken)
	for _, g := range info.Holders {
		fmt.Fprintf(b, "  held %v\n", g)
	}
	for _, c := range info.LockDelays {
		fmt.Fprintf(b, "  closed %v\n", c)
	}
	if info.Value != nil {
		fmt.Fprintf(b, "  %v\n", info.Value)
	}
}

func (s *scenario) printSession(b *strings.Builder, id SessionID) {
	e := s.engine
	info, found := e.Session(id)
	if !found {
		require.Nil(s.t, e.SessionGrants(id))
		require.Nil(s.t, e.SessionWaiters(id))
		require.Nil(s.t, e.SessionWaitOutcomes(id))
		b.WriteString("gone\n")
		return
	}
	fmt.Fprintf(b, "%v silence=%v grants=%d waiters=%d changed=%v last sequence=%d\n",
		info.State, info.Unresponsive, info.Grants, info.Waiters, info.LastGrantChange, info.LastSequence)
	for _, m := range e.SessionRevocations(id, 100) {
		fmt.Fprintf(b, "  is to let go: revocation=%d token=%d\n", m.Number, m.Token)
	}
	for _, g := range e.SessionGrants(id) {
		fmt.Fprintf(b, "  holds %v\n", g)
		same, found := e.FindGrant(g.Path, g.Session, g.Owner)
		require.True(s.t, found && reflect.DeepEqual(g, same))
	}
	for _, w := range e.SessionWaiters(id) {
		fmt.Fprintf(b, "  waits %v\n", w)
	}
	for _, o := range e.SessionWaitOutcomes(id) {
		fmt.Fprintf(b, "  ended %v\n", o)
	}
}
