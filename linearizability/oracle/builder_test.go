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
func (r *historyBuilder) record(e history.Event) uint64 {
	r.now += time.Millisecond
	seq := uint64(len(r.log.Lines)) + 1
	r.log.Lines = append(r.log.Lines, history.Line{Seq: seq, At: r.now, Event: e})
	return seq
}

func (r *historyBuilder) advanceTime(d time.Duration) { r.now += d }

// commit adds an entry with the given commands.
func (r *historyBuilder) commit(commands ...history.Command) []history.Result {
	r.lastIndex++
	e := history.Entry{Index: r.lastIndex, Term: r.term, Time: r.now, Commands: commands}
	e.Results, e.Changes = r.model.Apply(e)
	r.record(e)
	return e.Results
}

// tick fires any expired deadlines.
func (r *historyBuilder) tick() { r.commit(history.Command{Kind: history.CommandTick, Term: r.term}) }

// expireSession expires an unresponsive session.
func (r *historyBuilder) expireSession(c *testClient) {
	r.commit(history.Command{Kind: history.CommandExpireSession, Term: r.term, Session: c.session})
}

// testClient is a client process with one session.
type testClient struct {
	*historyBuilder
	name          string
	session       uint64
	lastSequence  uint64
	lastRequestID uint64
}

// startClient starts a client and opens its session.
func (r *historyBuilder) startClient(name string) *testClient {
	p := &testClient{historyBuilder: r, name: name}
	r.record(history.Process{Name: name, Transition: history.ProcessStarted, Principal: name})
	op := p.recordCall(history.Call{Operation: history.OpOpenSession, TTL: ttl, Grace: grace})
	sentAt := r.now
	c := history.Command{Kind: history.CommandOpenSession, TTL: ttl, Grace: grace}
	call := p.sendRequest(c)
	c.SecretHash, c.Principal = name, name
	result := r.commit(c)[0]
	p.session = result.Session
	response := result
	response.Position.Ordinal = ^uint32(0)
	p.recordResponse(call, response)
	r.record(history.HeartbeatAck{
		Client: name, Session: p.session, Source: history.HeartbeatOpenSession, SentAt: sentAt, TTL: ttl, Grace: grace,
	})
	r.record(history.Session{Client: name, Session: p.session, State: history.SessionAlive, TTL: ttl, Grace: grace})
	p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: p.session})
	return p
}

func (p *testClient) recordCall(c history.Call) uint64 {
	p.lastOp++
	c.Op, c.Client, c.Worker = p.lastOp, p.name, p.name+"/w1"
	p.record(c)
	return c.Op
}

func (p *testClient) recordReturn(op uint64, e history.Return) {
	e.Op = op
	p.record(e)
}

// sendRequest records a request's first attempt.
func (p *testClient) sendRequest(c history.Command) uint64 {
	p.lastRequestID++
	p.sendAttempt(p.lastRequestID, 1, c)
	return p.lastRequestID
}

func (p *testClient) sendAttempt(call uint64, attempt uint32, c history.Command) {
	p.record(history.Request{Client: p.name, Call: call, Attempt: attempt, Node: "n1", Command: c})
}

func (p *testClient) recordResponse(call uint64, r history.Result) {
	p.recordAttemptResponse(call, 1, r)
}

func (p *testClient) recordAttemptResponse(call uint64, attempt uint32, r history.Result) {
	p.record(history.Response{Client: p.name, Call: call, Attempt: attempt, Node: "n1", Result: r})
}

func (p *testClient) recordHeartbeatAck() {
	sentAt := p.now
	p.advanceTime(time.Millisecond)
	p.record(history.HeartbeatAck{
		Client: p.name, Session: p.session, Source: history.HeartbeatRegular, SentAt: sentAt, TTL: ttl, Grace: grace,
	})
}

// withHeader fills in the session header for a mutating request.
func (p *testClient) withHeader(c history.Command) history.Command {
	p.lastSequence++
	c.Session, c.Sequence, c.AckedThrough = p.session, p.lastSequence, p.lastSequence-1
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
func (p *testClient) acquire(owner uint64, path string, m history.Mode) history.Grant {
	p.t.Helper()
	return p.acquireWithCommand(acquireCommand(owner, path, m, -1))
}

func (p *testClient) acquireWithCommand(c history.Command) history.Grant {
	p.t.Helper()
	c = p.withHeader(c)
	op := p.recordCall(acquireCallFor(c))
	call := p.sendRequest(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultGranted, r.Kind)
	p.recordResponse(call, r)
	p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: p.session, Token: r.Grant.Token, Floor: r.Grant.Floor})
	p.recordValidity(r.Grant, true)
	return r.Grant
}

type queuedAcquire struct {
	*testClient
	op      uint64
	command history.Command
}

func (p *testClient) queueAcquire(owner uint64, path string, m history.Mode) queuedAcquire {
	p.t.Helper()
	return p.queueWithCommand(acquireCommand(owner, path, m, -1))
}

func (p *testClient) queueWithCommand(c history.Command) queuedAcquire {
	p.t.Helper()
	c = p.withHeader(c)
	op := p.recordCall(acquireCallFor(c))
	call := p.sendRequest(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultQueued, r.Kind)
	p.recordResponse(call, r)
	return queuedAcquire{p, op, c}
}

// receiveGrant returns the grant that the queued request eventually received.
func (w queuedAcquire) receiveGrant() history.Grant {
	w.t.Helper()
	_, grants, _, _, _ := w.model.Session(w.session)
	for _, g := range grants {
		if g.Owner == w.command.Owner && g.Path == w.command.Path {
			w.recordReturn(w.op, history.Return{Outcome: history.OutcomeOK, Session: w.session, Token: g.Token, Floor: g.Floor})
			w.recordValidity(g, true)
			return g
		}
	}
	w.t.Fatal("not granted")
	return history.Grant{}
}

// tryHeldLock requests a lock that is not available.
func (p *testClient) tryHeldLock(owner uint64, path string, m history.Mode) {
	p.t.Helper()
	c := p.withHeader(acquireCommand(owner, path, m, 0))
	op := p.recordCall(acquireCallFor(c))
	call := p.sendRequest(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ReasonHeld, r.Reason)
	p.recordResponse(call, r)
	p.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrHeld"})
}

func (p *testClient) release(g history.Grant) {
	p.t.Helper()
	p.recordValidity(g, false)
	op := p.recordCall(history.Call{Operation: history.OpRelease, Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token})
	c := p.withHeader(history.Command{Kind: history.CommandRelease, Owner: g.Owner, Path: g.Path, Token: g.Token})
	call := p.sendRequest(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultReleased, r.Kind)
	p.recordResponse(call, r)
	p.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
}

func (p *testClient) recordValidity(g history.Grant, held bool) {
	e := history.ValidityCheck{
		Client: p.name, Worker: p.name + "/w1", Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token, Held: held,
	}
	if held {
		e.ValidFor = ttl - grace
	}
	p.record(e)
}

func (p *testClient) writeToResource(g history.Grant, accepted bool) {
	p.record(history.ResourceWrite{
		Client: p.name, Worker: p.name + "/w1", Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
		Floor: g.Floor, GrantValid: true, Accepted: accepted,
	})
}

// validateGrant asks whether a grant exists.
func (p *testClient) validateGrant(g history.Grant) {
	p.t.Helper()
	op := p.recordCall(history.Call{Operation: history.OpValidate, Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token})
	call := p.sendRequest(history.Command{Kind: history.CommandValidate, Session: p.session, Owner: g.Owner, Path: g.Path, Token: g.Token})
	current, isHeld := p.model.ValidateGrant(p.session, g.Owner, g.Path, g.Token)
	v := history.View{Position: history.Position{Index: p.lastIndex, Ordinal: ^uint32(0)}, Linearizable: true, Held: isHeld}
	e := history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotHeld"}
	if isHeld {
		v.Grants, v.Remaining = []history.Grant{current}, []time.Duration{0}
		e = history.Return{Outcome: history.OutcomeOK, View: history.View{Held: true}}
	}
	p.record(history.Response{Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	p.recordReturn(op, e)
}

// listLocks reads the locks at and below a prefix.
func (p *testClient) listLocks(prefix string) {
	op := p.recordCall(history.Call{Operation: history.OpListLocks, Path: prefix})
	call := p.sendRequest(history.Command{Kind: history.CommandListLocks, Path: prefix, Limit: 1000})
	locks, more := p.model.ViewFor(p.name).Locks(prefix, "", 1000)
	v := history.View{Position: history.Position{Index: p.lastIndex, Ordinal: ^uint32(0)}, Linearizable: true, Locks: locks, More: more}
	p.record(history.Response{Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, View: v})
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

// dropEvent removes the first matching event.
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

// requirePasses fails the test unless the oracle made checks and found no violation.
func (r *historyBuilder) requirePasses(o oracle.Oracle) {
	r.t.Helper()
	v := o.Check(&r.log)
	require.True(r.t, v.OK(), "%+v", v)
}

// requireViolation fails the test unless the oracle reports a finding that contains want.
func (r *historyBuilder) requireViolation(o oracle.Oracle, want string) {
	r.t.Helper()
	v := o.Check(&r.log)
	require.False(r.t, v.OK(), "nothing is found in %d checks", v.Checks)
	require.NotEmpty(r.t, v.Findings, "vacuous")
	var messages []string
	for _, f := range v.Findings {
		messages = append(messages, f.Message)
		for _, seq := range f.Seqs {
			assert.True(r.t, seq >= 1 && seq <= uint64(len(r.log.Lines)), "finding about event %d", seq)
		}
	}
	require.Contains(r.t, strings.Join(messages, "\n"), want)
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
