package oracle_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/linearizability/oracle"
)

const (
	ttl   = 10 * time.Second
	grace = 4 * time.Second
)

// historyBuilder builds a correct history, which tests then corrupt in one place.
type historyBuilder struct {
	t         *testing.T
	log       history.Log
	now       time.Duration
	model     *model.Service
	lastIndex uint64
	term      uint64
	lastOp    uint64
}

func newHistoryBuilder(t *testing.T, options ...func(*history.Header)) *historyBuilder {
	t.Helper()
	h := history.Header{
		Version: history.FormatVersion, Target: history.TargetSim, Nodes: []string{"n1"}, MaxDriftPercent: 1, Tick: time.Second,
		SettleTimeout: 30 * time.Second,
	}
	for _, option := range options {
		option(&h)
	}
	r := &historyBuilder{t: t, model: model.New(h.Limits), term: 1}
	r.record(h)
	r.record(history.Process{Name: "n1", Transition: history.ProcessStarted})
	r.record(history.Phase{Name: history.PhaseSafety})
	r.commit(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: 1})
	return r
}

// record adds an event and returns its sequence number.
func (b *historyBuilder) record(e history.Event) uint64 {
	b.now += time.Millisecond
	seq := uint64(len(b.log.Lines)) + 1
	b.log.Lines = append(b.log.Lines, history.Line{Seq: seq, At: b.now, Event: e})
	return seq
}

func (b *historyBuilder) advanceTime(d time.Duration) { b.now += d }

func (b *historyBuilder) commit(commands ...history.Command) []history.Result {
	b.lastIndex++
	e := history.Entry{Index: b.lastIndex, Term: b.term, Time: b.now, Commands: commands}
	e.Results, e.Changes = b.model.Apply(e)
	b.record(e)
	return e.Results
}

// tick fires any expired deadlines.
func (b *historyBuilder) tick() { b.commit(history.Command{Kind: history.CommandTick, Term: b.term}) }

func (b *historyBuilder) expireSession(c *testClient) {
	b.commit(history.Command{Kind: history.CommandExpireSession, Term: b.term, Session: c.session})
}

// testClient is a client process with one session.
type testClient struct {
	*historyBuilder
	name          string
	session       uint64
	lastSequence  uint64
	lastRequestID uint64
}

func (b *historyBuilder) startClient(name string) *testClient {
	p := &testClient{historyBuilder: b, name: name}
	b.record(history.Process{Name: name, Transition: history.ProcessStarted, Principal: name})
	op := p.recordCall(history.Call{Operation: history.OpOpenSession, TTL: ttl, Grace: grace})
	sentAt := b.now
	c := history.Command{Kind: history.CommandOpenSession, TTL: ttl, Grace: grace}
	call := p.sendRequest(c)
	c.SecretHash, c.Principal = name, name
	result := b.commit(c)[0]
	p.session = result.Session
	response := result
	response.Position.Ordinal = ^uint32(0)
	p.recordResponse(call, response)
	b.record(history.HeartbeatAck{
		Client: name, Session: p.session, Source: history.HeartbeatOpenSession, SentAt: sentAt, TTL: ttl, Grace: grace,
	})
	b.record(history.Session{Client: name, Session: p.session, State: history.SessionAlive, TTL: ttl, Grace: grace})
	p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: p.session})
	return p
}

func (tc *testClient) recordCall(c history.Call) uint64 {
	tc.lastOp++
	c.Op, c.Client, c.Worker = tc.lastOp, tc.name, tc.name+"/w1"
	tc.record(c)
	return c.Op
}

func (tc *testClient) recordReturn(op uint64, e history.Return) {
	e.Op = op
	tc.record(e)
}

// sendRequest records a request's first attempt.
func (tc *testClient) sendRequest(c history.Command) uint64 {
	tc.lastRequestID++
	tc.sendAttempt(tc.lastRequestID, 1, c)
	return tc.lastRequestID
}

func (tc *testClient) sendAttempt(call uint64, attempt uint32, c history.Command) {
	tc.record(history.Request{Client: tc.name, Call: call, Attempt: attempt, Node: "n1", Command: c})
}

func (tc *testClient) recordResponse(call uint64, r history.Result) {
	tc.recordAttemptResponse(call, 1, r)
}

func (tc *testClient) recordAttemptResponse(call uint64, attempt uint32, r history.Result) {
	tc.record(history.Response{Client: tc.name, Call: call, Attempt: attempt, Node: "n1", Result: r})
}

func (tc *testClient) recordHeartbeatAck() {
	sentAt := tc.now
	tc.advanceTime(time.Millisecond)
	tc.record(history.HeartbeatAck{
		Client: tc.name, Session: tc.session, Source: history.HeartbeatRegular, SentAt: sentAt, TTL: ttl, Grace: grace,
	})
}

// withHeader fills in the session header for a mutating request.
func (tc *testClient) withHeader(c history.Command) history.Command {
	tc.lastSequence++
	c.Session, c.Sequence, c.AckedThrough = tc.session, tc.lastSequence, tc.lastSequence-1
	return c
}

func acquireCommand(owner uint64, path string, m history.Mode, wait time.Duration) history.Command {
	return history.Command{Kind: history.CommandAcquire, Owner: owner, Path: path, Mode: m, Wait: wait}
}

func acquireCallFor(c history.Command) history.Call {
	call := history.Call{
		Operation: history.OpAcquire, Session: c.Session, Owner: c.Owner, Path: c.Path, Mode: c.Mode,
		Wait: c.Wait, Hold: c.Hold, LockDelay: c.LockDelay,
		Priority: c.Priority, AdditionalLocks: c.AdditionalLocks,
	}
	if c.Wait == 0 {
		call.Operation = history.OpTryAcquire
	}
	return call
}

// acquire acquires a free lock.
func (tc *testClient) acquire(owner uint64, path string, m history.Mode) history.Grant {
	tc.t.Helper()
	return tc.acquireWithCommand(acquireCommand(owner, path, m, -1))
}

func (tc *testClient) acquireWithCommand(c history.Command) history.Grant {
	tc.t.Helper()
	c = tc.withHeader(c)
	op := tc.recordCall(acquireCallFor(c))
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ResultGranted, r.Kind)
	tc.recordResponse(call, r)
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: tc.session, Token: r.Grant.Token, Floor: r.Grant.Floor})
	tc.recordValidity(r.Grant, true)
	return r.Grant
}

type queuedAcquire struct {
	*testClient
	op      uint64
	command history.Command
}

func (tc *testClient) queueAcquire(owner uint64, path string, m history.Mode) queuedAcquire {
	tc.t.Helper()
	return tc.queueWithCommand(acquireCommand(owner, path, m, -1))
}

func (tc *testClient) queueWithCommand(c history.Command) queuedAcquire {
	tc.t.Helper()
	c = tc.withHeader(c)
	op := tc.recordCall(acquireCallFor(c))
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ResultQueued, r.Kind)
	tc.recordResponse(call, r)
	return queuedAcquire{tc, op, c}
}

func (a queuedAcquire) receiveGrant() history.Grant {
	a.t.Helper()
	_, grants, _, _, _ := a.model.Session(a.session)
	for _, g := range grants {
		if g.Owner == a.command.Owner && g.Path == a.command.Path {
			a.recordReturn(a.op, history.Return{Outcome: history.OutcomeOK, Session: a.session, Token: g.Token, Floor: g.Floor})
			a.recordValidity(g, true)
			return g
		}
	}
	a.t.Fatal("not granted")
	return history.Grant{}
}

func (tc *testClient) tryHeldLock(owner uint64, path string, m history.Mode) {
	tc.t.Helper()
	c := tc.withHeader(acquireCommand(owner, path, m, 0))
	op := tc.recordCall(acquireCallFor(c))
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ReasonHeld, r.Reason)
	tc.recordResponse(call, r)
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrHeld"})
}

func (tc *testClient) release(g history.Grant) {
	tc.t.Helper()
	tc.recordValidity(g, false)
	op := tc.recordCall(history.Call{
		Operation: history.OpRelease, Session: tc.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
	})
	c := tc.withHeader(history.Command{Kind: history.CommandRelease, Owner: g.Owner, Path: g.Path, Token: g.Token})
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ResultReleased, r.Kind)
	tc.recordResponse(call, r)
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
}

func (tc *testClient) recordValidity(g history.Grant, held bool) {
	e := history.ValidityCheck{
		Client: tc.name, Worker: tc.name + "/w1", Session: tc.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token, Held: held,
	}
	if held {
		e.ValidFor = ttl - grace
	}
	tc.record(e)
}

func (tc *testClient) writeToResource(g history.Grant, accepted bool) {
	tc.record(history.ResourceWrite{
		Client: tc.name, Worker: tc.name + "/w1", Session: tc.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
		Floor: g.Floor, GrantValid: true, Accepted: accepted,
	})
}

// validateGrant asks whether a grant exists.
func (tc *testClient) validateGrant(g history.Grant) {
	tc.t.Helper()
	op := tc.recordCall(history.Call{
		Operation: history.OpValidate, Session: tc.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
	})
	call := tc.sendRequest(history.Command{Kind: history.CommandValidate, Session: tc.session, Owner: g.Owner, Path: g.Path, Token: g.Token})
	current, isHeld := tc.model.ValidateGrant(tc.session, g.Owner, g.Path, g.Token)
	v := history.View{Position: history.Position{Index: tc.lastIndex, Ordinal: ^uint32(0)}, Linearizable: true, Held: isHeld}
	e := history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotHeld"}
	if isHeld {
		v.Grants, v.Remaining = []history.Grant{current}, []time.Duration{0}
		e = history.Return{Outcome: history.OutcomeOK, View: history.View{Held: true}}
	}
	tc.record(history.Response{Client: tc.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	tc.recordReturn(op, e)
}

// listLocks reads the locks at and below a prefix.
func (tc *testClient) listLocks(prefix string) {
	op := tc.recordCall(history.Call{Operation: history.OpListLocks, Path: prefix})
	call := tc.sendRequest(history.Command{Kind: history.CommandListLocks, Path: prefix, Limit: 1000})
	locks, more := tc.model.ViewFor(tc.name).Locks(prefix, "", 1000)
	v := history.View{Position: history.Position{Index: tc.lastIndex, Ordinal: ^uint32(0)}, Linearizable: true, Locks: locks, More: more}
	tc.record(history.Response{Client: tc.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK, View: v})
}

// mutateEvent modifies the nth event (starting at 0) for which change returns true.
func mutateEvent[E history.Event](r *historyBuilder, n int, change func(*E) bool) {
	r.t.Helper()
	for i, l := range r.log.Lines {
		e, ok := l.Event.(E)
		if !ok || !change(&e) {
			continue
		}
		n--
		if n < 0 {
			r.log.Lines[i].Event = e
			return
		}
	}
	r.t.Fatal("there is nothing to spoil")
}

func dropEvent[E history.Event](r *historyBuilder, matches func(E) bool) {
	r.t.Helper()
	for i, l := range r.log.Lines {
		if e, ok := l.Event.(E); ok && matches(e) {
			r.log.Lines = append(r.log.Lines[:i], r.log.Lines[i+1:]...)
			for j := i; j < len(r.log.Lines); j++ {
				r.log.Lines[j].Seq--
			}
			return
		}
	}
	r.t.Fatal("there is nothing to leave out")
}

func (b *historyBuilder) requirePasses(o oracle.Oracle) {
	b.t.Helper()
	v := o.Check(&b.log)
	require.True(b.t, v.OK(), "%+v", v)
}

func (b *historyBuilder) requireViolation(o oracle.Oracle, want string) {
	b.t.Helper()
	v := o.Check(&b.log)
	require.False(b.t, v.OK(), "nothing is found in %d checks", v.Checks)
	require.NotEmpty(b.t, v.Findings, "vacuous")
	var messages []string
	for _, f := range v.Findings {
		messages = append(messages, f.Message)
		for _, seq := range f.Seqs {
			assert.True(b.t, seq >= 1 && seq <= uint64(len(b.log.Lines)), "finding about event %d", seq)
		}
	}
	require.Contains(b.t, strings.Join(messages, "\n"), want)
}

func TestEveryOracleHasUniqueNameAndClaim(t *testing.T) {
	names := map[string]bool{}
	for _, o := range oracle.All() {
		assert.Contains(t, history.OracleNames(), o.Name)
		assert.Regexp(t, `^[A-Z].*\.$`, o.Guarantee)
		assert.False(t, names[o.Name])
		names[o.Name] = true
	}
}

func TestEmptyHistoriesNeverPass(t *testing.T) {
	r := newHistoryBuilder(t)
	for _, o := range oracle.All() {
		v := o.Check(new(history.Log))
		assert.False(t, v.OK(), o.Name)
		assert.True(t, v.Vacuous(), o.Name)
		if o.Name != oracle.Deadlines.Name { // the Deadlines oracle still checks the entry's timestamp
			v = o.Check(&r.log)
			assert.False(t, v.OK(), o.Name)
		}
	}
}
