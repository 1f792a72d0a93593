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
			return s.play(d)
		})
		s.replay()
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
	// unchecked disables invariant checks, for tests in which an injected bug must show up in the responses.
	unchecked bool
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

func (s *scenario) play(d *datadriven.TestData) string {
	s.t.Helper()
	line := d.Cmd
	for _, arg := range d.CmdArgs {
		line += " " + arg.String()
	}
	w := parse(s.t, line)
	switch d.Cmd {
	case "limit":
		s.setLimits(w)
		return ""
	case "at":
		now, err := time.ParseDuration(w.name(1))
		require.NoError(s.t, err)
		s.now = now
		return ""
	case "term":
		s.term = w.number("is", s.term)
		return ""
	case "batch":
		var commands []Command
		for l := range strings.Lines(d.Input) {
			commands = append(commands, s.command(parse(s.t, l)))
		}
		return s.apply(commands...)
	case "note":
		s.engine.NoteIndex(w.number("index", 0))
		return fmt.Sprintf("index %d\n", s.engine.Index())
	case "restore":
		return s.restore()
	}
	if response, isRead := s.read(w); isRead {
		return response
	}
	return s.apply(s.command(w))
}

func (s *scenario) setLimits(w words) {
	require.Empty(s.t, s.log, "limits come first")
	for i, limit := range s.limits.all() {
		name := []string{"sessions", "locks", "requests", "holdings", "waits", "due", "freed", "values"}[i]
		*limit = uint32(w.number(name, uint64(*limit)))
	}
	s.engine = New(Config{Epoch: 1, Limits: s.limits})
}

// command parses a line into a command.
func (s *scenario) command(w words) Command {
	s.t.Helper()
	switch w.name(0) {
	case "leader":
		return &BecomeLeader{Node: w.name(1), Term: w.number("term", s.term)}
	case "tick":
		return &Tick{Term: w.number("term", s.term)}
	case "raise":
		return &RaiseClusterVersion{Term: w.number("term", s.term), Version: ClusterVersion(w.number("to", uint64(MaxClusterVersion)))}
	case "open":
		return s.open(w)
	case "unresponsive":
		return &Unresponsive{Term: w.number("term", s.term), Session: s.session(w).id, HeartbeatAge: w.duration("for", time.Second)}
	case "alive":
		return &Alive{Term: w.number("term", s.term), Session: s.session(w).id}
	case "expire":
		return &ExpireSession{Term: w.number("term", s.term), Session: SessionID(w.number("session", uint64(s.session(w).id)))}
	case "end":
		return &EndSession{s.header(w)}
	case "acquire":
		return s.acquire(w)
	case "release":
		return &Release{
			Request: s.header(w), Owner: OwnerID(w.number("owner", 1)), Path: w.name(2), Token: Token(w.number("token", 0)),
		}
	case "extend":
		return &Extend{
			Request: s.header(w), Owner: OwnerID(w.number("owner", 1)), Path: w.name(2), Token: Token(w.number("token", 0)),
			Hold: w.duration("hold", 0),
		}
	case "convert":
		c := &Convert{
			Request: s.header(w), Owner: OwnerID(w.number("owner", 1)), Path: w.name(2), Token: Token(w.number("token", 0)),
			Mode: Mode(w.number("mode", 0)), Wait: s.wait(w),
		}
		if m, found := byName[Mode](w.text("to", "")); found {
			c.Mode = m
		}
		return c
	case "set":
		c := &SetValue{
			Request: s.header(w), Path: w.name(2), Token: Token(w.number("token", 0)), Data: w.text("to", ""),
			IfVersion: Version(w.number("version", 0)), Ephemeral: w.has("goes"),
		}
		_, c.CheckVersion = w.options["version"]
		return c
	case "revoke":
		return &Revoke{
			Request: s.header(w), Path: w.name(2), Token: Token(w.number("token", 0)), Immediate: w.has("now"), Reason: w.text("reason", ""),
		}
	case "revocation-seen":
		return &AckRevocation{Request: s.header(w), RevocationNumber: w.number("number", 0)}
	case "lease", "extend-lease", "release-lease":
		return s.lease(w)
	case "keys":
		return s.keys(w)
	case "take", "reset":
		return s.rateLimit(w)
	case "start-run", "finish-run", "delete-run":
		return s.run(w)
	case "cancel":
		return &Cancel{Request: s.header(w), TargetSequence: w.number("target", 0)}
	case "rules":
		return s.rules(w)
	case "require-routes", "init-routes", "activate", "cluster", "routes", "spread", "drain", "copy", "give", "accept":
		return s.routes(w)
	case "acl":
		return s.acl(w)
	default:
		require.FailNow(s.t, "unknown directive", "%v", w.names)
		return nil
	}
}

func (s *scenario) open(w words) Command {
	name := w.name(1)
	ss := &scenarioSession{secret: sha256.Sum256([]byte(name)), principal: w.text("principal", name)}
	if _, known := s.sessions[name]; !known {
		s.sessions[name] = ss
	}
	ttl := w.duration("ttl", DefaultTTL)
	c := &OpenSession{
		SecretHash: ss.secret, TTL: ttl, Grace: w.duration("grace", ttl*2/5), Principal: ss.principal, Label: w.text("label", ""),
	}
	for outer := range strings.FieldsFuncSeq(w.text("inside", ""), func(r rune) bool { return r == ',' }) {
		c.EnclosingOwners = append(c.EnclosingOwners, EnclosingOwner{s.sessions[outer].id, 1})
	}
	return c
}

// session looks up a session by name. An unknown name yields a session that was never opened.
func (s *scenario) session(w words) *scenarioSession {
	s.t.Helper()
	if ss, known := s.sessions[w.name(1)]; known {
		return ss
	}
	return &scenarioSession{id: 999, principal: w.name(1)}
}

func (s *scenario) header(w words) Request {
	ss := s.session(w)
	q := w.number("seq", ss.sequence+1)
	ss.sequence = max(ss.sequence, q)
	return Request{
		Session:  SessionID(w.number("session", uint64(ss.id))),
		Sequence: q, AckedThrough: w.number("acked", 0), EventsSeenThrough: w.position("seen"),
	}
}

func (s *scenario) acquire(w words) Command {
	c := &Acquire{
		Request: s.header(w), Owner: OwnerID(w.number("owner", 1)), Path: w.name(2), Mode: Exclusive,
		Hold: w.duration("hold", 0), LockDelay: w.duration("delay", 0),
	}
	c.Persistent = w.has("persistent")
	if w.has("shared") {
		c.Mode = Shared
	}
	if m, found := byName[Mode](w.text("mode", "")); found {
		c.Mode = m
	} else {
		c.Mode = Mode(w.number("mode", uint64(c.Mode)))
	}
	c.Wait = s.wait(w)
	c.Priority = uint32(w.number("priority", 0))
	if of, some := w.options["permits"]; some {
		c.Mode, c.Permits, c.TotalPermits = mode.Permit, permits(s.t, of).Permits, permits(s.t, of).TotalPermits
	}
	for _, more := range w.names[3:] {
		if path, how, found := strings.Cut(more, ":"); found {
			want := permits(s.t, how)
			if m, found := byName[Mode](how); found {
				want.Mode = m
			}
			want.Path = path
			c.AdditionalLocks = append(c.AdditionalLocks, want)
		}
	}
	return c
}

// permits parses "2/5" as two of five permits.
func permits(t *testing.T, of string) LockRequest {
	t.Helper()
	w := LockRequest{Mode: mode.Permit}
	_, _ = fmt.Sscanf(of, "%d/%d", &w.Permits, &w.TotalPermits)
	return w
}

func (s *scenario) rules(w words) Command {
	c := &SetRules{Request: s.header(w), Path: w.name(2), AgingStep: w.duration("step", 0), Seed: w.number("seed", 0)}
	switch w.text("hierarchy", "") {
	case "on":
		c.Hierarchy = On
	case "off":
		c.Hierarchy = Off
	}
	if w.has("unset") {
		c.Hierarchy = Unset
	}
	c.Policy, _ = byName[queue.Policy](w.text("policy", ""))
	c.DeadlockScheme, _ = byName[Scheme](w.text("deadlocks", ""))
	return c
}

func (s *scenario) wait(w words) Waiting {
	if w.text("wait", "") == "forever" {
		return WaitForever
	}
	return Waiting(w.duration("wait", 0))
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
	if !s.unchecked {
		require.NoError(s.t, s.engine.CheckInvariants())
	}
	s.restore()

	var b strings.Builder
	for i, r := range out.Results {
		s.learn(commands[i], r)
		fmt.Fprintf(&b, "%v\n", r)
	}
	for _, ev := range out.Events {
		fmt.Fprintf(&b, "  %v\n", ev)
	}
	for _, change := range out.Runs {
		if change.Deleted {
			fmt.Fprintf(&b, "  deleted %s %s\n", change.Path, change.ID)
		} else if change.State == RunUnfinished {
			fmt.Fprintf(&b, "  %v\n", change.Run)
		}
	}
	return b.String()
}

// learn updates the simulated client state from a response.
func (s *scenario) learn(c Command, r Result) {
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

// restore round-trips the engine through a snapshot.
func (s *scenario) restore() string {
	s.t.Helper()
	first, again := snapshot(s.t, s.engine), []byte(nil)
	restored, err := Restore(bytes.NewReader(first), Config{Epoch: 1, Limits: s.limits})
	if s.unchecked && errors.Is(err, ErrCorrupt) {
		return "restored\n" // an injected bug has corrupted the state, so skip the restore
	}
	require.NoError(s.t, err)
	if s.unchecked {
		s.engine = restored
		return "restored\n"
	}
	again = snapshot(s.t, restored)
	require.Equal(s.t, first, again)
	require.Equal(s.t, s.engine.Digest(), restored.Digest())
	s.engine = restored
	return "restored\n"
}

func snapshot(t require.TestingT, e *Engine) []byte {
	var b bytes.Buffer
	require.NoError(t, e.View().WriteSnapshot(&b))
	return b.Bytes()
}

// replay applies the scenario's log to a fresh engine.
func (s *scenario) replay() {
	s.t.Helper()
	fresh := New(Config{Epoch: 1, Limits: s.limits})
	for _, entry := range s.log {
		fresh.NoteIndex(entry.Index - 1)
		fresh.Apply(entry)
	}
	fresh.NoteIndex(s.engine.Index())
	require.Equal(s.t, s.engine.Digest(), fresh.Digest(), "a replay ends elsewhere")
}

// read executes the directives that do not change the state.
func (s *scenario) read(w words) (string, bool) {
	s.t.Helper()
	var b strings.Builder
	e := s.engine
	switch w.name(0) {
	case "lock":
		info, found := e.Lock(w.name(1))
		if !found {
			return "free\n", true
		}
		printLock(&b, info)
	case "dry-run":
		if response, needsLog := e.DryRun(s.keys(w)); !needsLog {
			return fmt.Sprintln(response), true
		}
		return "needs the log\n", true
	case "locks":
		for info := range e.View().Locks(w.text("at", ""), w.text("after", "")) {
			printLock(&b, info)
		}
	case "waiters":
		after := w.number("after-waiter", 0)
		for waiter := range e.View().Waiters(w.text("at", ""), w.text("after", ""), WaiterID(after)) {
			fmt.Fprintf(&b, "%v\n", waiter)
		}
	case "session":
		s.printSession(&b, s.session(w).id)
	case "sessions":
		for info := range e.View().Sessions(SessionID(w.number("after", 0))) {
			fmt.Fprintf(&b, "session=%d %v\n", info.ID, info.State)
		}
	case "due":
		if at, some := e.NextDue(); some {
			fmt.Fprintf(&b, "due at %v, now %v\n", time.Duration(at), time.Duration(e.Time()))
		} else {
			b.WriteString("nothing is due\n")
		}
	case "counts":
		fmt.Fprintf(&b, "%+v last token %d\n", e.Counts(), e.LastToken())
	case "runs":
		for run := range e.View().For(w.name(1)).Runs("/", "", "") {
			fmt.Fprintln(&b, run)
		}
	case "usage":
		printUsage(&b, e)
	case "left":
		for l, principal := range e.View().For(w.name(1)).Orphans(w.text("at", "/"), OrphanedResource{Path: w.text("after", "")}) {
			fmt.Fprintf(&b, "%v by %s\n", l, principal)
		}
	case "acl-of":
		list, version := e.View().For(w.name(1)).ACL()
		for _, r := range list.Rules {
			fmt.Fprintf(&b, "%v\n", r)
		}
		fmt.Fprintf(&b, "version %d\n", version)
	case "filtered":
		printFilteredView(&b, e.View().For(w.name(1)), w.text("explain", ""))
	case "deadlocks":
		for _, broken := range e.View().Deadlocks() {
			fmt.Fprintf(&b, "%v\n", broken)
		}
	case "rules-of":
		r, _ := e.View().RulesOf(w.name(1))
		fmt.Fprintf(&b, "%v\n", r)
	case "table":
		printTable(&b, e.View().For(w.name(1)))
	case "may-give":
		return mayGive(e.View(), Token(w.number("number", 0))), true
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
		require.Nil(s.t, e.SessionEnded(id))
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
	for _, o := range e.SessionEnded(id) {
		fmt.Fprintf(b, "  ended %v\n", o)
	}
}
