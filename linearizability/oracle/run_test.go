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

// run builds a correct history, which tests then corrupt in one place.
type run struct {
	t       *testing.T
	log     history.Log
	at      time.Duration
	service *model.Service
	index   uint64
	term    uint64
	ops     uint64
}

func newRun(t *testing.T, change ...func(*history.Header)) *run {
	t.Helper()
	h := history.Header{
		Version: history.Version, Target: history.TargetSim, Nodes: []string{"n1"}, MaxDriftPercent: 1, Tick: time.Second,
		SettleTimeout: 30 * time.Second,
	}
	for _, f := range change {
		f(&h)
	}
	r := &run{t: t, service: model.New(h.Limits), term: 1}
	r.record(h)
	r.record(history.Process{Name: "n1", Transition: history.ProcessStarted})
	r.record(history.Phase{Name: history.PhaseSafety})
	r.commit(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: 1})
	return r
}

// record adds an event and returns its sequence number.
func (r *run) record(e history.Event) uint64 {
	r.at += time.Millisecond
	seq := uint64(len(r.log.Lines)) + 1
	r.log.Lines = append(r.log.Lines, history.Line{Seq: seq, At: r.at, Event: e})
	return seq
}

func (r *run) pass(d time.Duration) { r.at += d }

// commit adds an entry with the given commands.
func (r *run) commit(commands ...history.Command) []history.Result {
	r.index++
	e := history.Entry{Index: r.index, Term: r.term, Time: r.at, Commands: commands}
	e.Results, e.Changes = r.service.Apply(e)
	r.record(e)
	return e.Results
}

// tick fires any expired deadlines.
func (r *run) tick() { r.commit(history.Command{Kind: history.CommandTick, Term: r.term}) }

// expire expires an unresponsive session.
func (r *run) expire(c *testClient) {
	r.commit(history.Command{Kind: history.CommandExpireSession, Term: r.term, Session: c.session})
}

// testClient is a client process with one session.
type testClient struct {
	*run
	name     string
	session  uint64
	sequence uint64
	calls    uint64
}

// join starts a client and opens its session.
func (r *run) join(name string) *testClient {
	p := &testClient{run: r, name: name}
	r.record(history.Process{Name: name, Transition: history.ProcessStarted, Principal: name})
	op := p.call(history.Call{Operation: history.OpOpenSession, TTL: ttl, Grace: grace})
	sending := r.at
	c := history.Command{Kind: history.CommandOpenSession, TTL: ttl, Grace: grace}
	call := p.ask(c)
	c.SecretHash, c.Principal = name, name
	result := r.commit(c)[0]
	p.session = result.Session
	told := result
	told.Position.Ordinal = ^uint32(0)
	p.told(call, told)
	r.record(history.HeartbeatAck{
		Client: name, Session: p.session, Source: history.HeartbeatOpenSession, SentAt: sending, TTL: ttl, Grace: grace,
	})
	r.record(history.Session{Client: name, Session: p.session, State: history.SessionAlive, TTL: ttl, Grace: grace})
	p.returned(op, history.Return{Outcome: history.OutcomeOK, Session: p.session})
	return p
}

func (p *testClient) call(c history.Call) uint64 {
	p.ops++
	c.Op, c.Client, c.Worker = p.ops, p.name, p.name+"/w1"
	p.record(c)
	return c.Op
}

func (p *testClient) returned(op uint64, e history.Return) {
	e.Op = op
	p.record(e)
}

// ask records a request's first attempt.
func (p *testClient) ask(c history.Command) uint64 {
	p.calls++
	p.again(p.calls, 1, c)
	return p.calls
}

func (p *testClient) again(call uint64, attempt uint32, c history.Command) {
	p.record(history.Request{Client: p.name, Call: call, Attempt: attempt, Node: "n1", Command: c})
}

func (p *testClient) told(call uint64, r history.Result) { p.toldOf(call, 1, r) }

func (p *testClient) toldOf(call uint64, attempt uint32, r history.Result) {
	p.record(history.Response{Client: p.name, Call: call, Attempt: attempt, Node: "n1", Result: r})
}

// beat records an acknowledged heartbeat.
func (p *testClient) beat() {
	sending := p.at
	p.pass(time.Millisecond)
	p.record(history.HeartbeatAck{
		Client: p.name, Session: p.session, Source: history.HeartbeatRegular, SentAt: sending, TTL: ttl, Grace: grace,
	})
}

// request fills in the session header for a mutating request.
func (p *testClient) request(c history.Command) history.Command {
	p.sequence++
	c.Session, c.Sequence, c.AckedThrough = p.session, p.sequence, p.sequence-1
	return c
}

func acquireOf(owner uint64, path string, m history.Mode, wait time.Duration) history.Command {
	return history.Command{Kind: history.CommandAcquire, Owner: owner, Path: path, Mode: m, Wait: wait}
}

func callOf(c history.Command) history.Call {
	call := history.Call{
		Operation: history.OpAcquire, Session: c.Session, Owner: c.Owner, Path: c.Path, Mode: c.Mode,
		Wait: c.Wait, Hold: c.Hold, LockDelay: c.LockDelay,
		Priority: c.Priority, AdditionalLocks: c.AdditionalLocks,
	}
	if c.Wait == 0 {
		call.Operation = history.OpTry
	}
	return call
}

// acquire acquires a free lock.
func (p *testClient) acquire(owner uint64, path string, m history.Mode) history.Grant {
	p.t.Helper()
	return p.acquireAs(acquireOf(owner, path, m, -1))
}

func (p *testClient) acquireAs(c history.Command) history.Grant {
	p.t.Helper()
	c = p.request(c)
	op := p.call(callOf(c))
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultGranted, r.Kind)
	p.told(call, r)
	p.returned(op, history.Return{Outcome: history.OutcomeOK, Session: p.session, Token: r.Grant.Token, Floor: r.Grant.Floor})
	p.valid(r.Grant, true)
	return r.Grant
}

// waiting is an acquire that is queued.
type waiting struct {
	*testClient
	op      uint64
	command history.Command
}

func (p *testClient) queue(owner uint64, path string, m history.Mode) waiting {
	p.t.Helper()
	return p.queueAs(acquireOf(owner, path, m, -1))
}

func (p *testClient) queueAs(c history.Command) waiting {
	p.t.Helper()
	c = p.request(c)
	op := p.call(callOf(c))
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultQueued, r.Kind)
	p.told(call, r)
	return waiting{p, op, c}
}

// got returns the grant that the queued request eventually received.
func (w waiting) got() history.Grant {
	w.t.Helper()
	_, grants, _, _, _ := w.service.Session(w.session)
	for _, g := range grants {
		if g.Owner == w.command.Owner && g.Path == w.command.Path {
			w.returned(w.op, history.Return{Outcome: history.OutcomeOK, Session: w.session, Token: g.Token, Floor: g.Floor})
			w.valid(g, true)
			return g
		}
	}
	w.t.Fatal("not granted")
	return history.Grant{}
}

// try requests a lock that is not available.
func (p *testClient) try(owner uint64, path string, m history.Mode) {
	p.t.Helper()
	c := p.request(acquireOf(owner, path, m, 0))
	op := p.call(callOf(c))
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ReasonHeld, r.Reason)
	p.told(call, r)
	p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrHeld"})
}

func (p *testClient) release(g history.Grant) {
	p.t.Helper()
	p.valid(g, false)
	op := p.call(history.Call{Operation: history.OpRelease, Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token})
	c := p.request(history.Command{Kind: history.CommandRelease, Owner: g.Owner, Path: g.Path, Token: g.Token})
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultReleased, r.Kind)
	p.told(call, r)
	p.returned(op, history.Return{Outcome: history.OutcomeOK})
}

func (p *testClient) valid(g history.Grant, held bool) {
	e := history.ValidityCheck{
		Client: p.name, Worker: p.name + "/w1", Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token, Held: held,
	}
	if held {
		e.ValidFor = ttl - grace
	}
	p.record(e)
}

func (p *testClient) act(g history.Grant, accepted bool) {
	p.record(history.ResourceWrite{
		Client: p.name, Worker: p.name + "/w1", Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
		Floor: g.Floor, GrantValid: true, Accepted: accepted,
	})
}

// validate asks whether a grant exists.
func (p *testClient) validate(g history.Grant) {
	p.t.Helper()
	op := p.call(history.Call{Operation: history.OpValidate, Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token})
	call := p.ask(history.Command{Kind: history.CommandValidate, Session: p.session, Owner: g.Owner, Path: g.Path, Token: g.Token})
	now, stands := p.service.Validate(p.session, g.Owner, g.Path, g.Token)
	v := history.View{Position: history.Position{Index: p.index, Ordinal: ^uint32(0)}, Linearizable: true, Held: stands}
	e := history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotHeld"}
	if stands {
		v.Grants, v.Remaining = []history.Grant{now}, []time.Duration{0}
		e = history.Return{Outcome: history.OutcomeOK, View: history.View{Held: true}}
	}
	p.record(history.Response{Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	p.returned(op, e)
}

// list reads the locks at and below a prefix.
func (p *testClient) list(prefix string) {
	op := p.call(history.Call{Operation: history.OpListLocks, Path: prefix})
	call := p.ask(history.Command{Kind: history.CommandListLocks, Path: prefix, Limit: 1000})
	locks, more := p.service.For(p.name).Locks(prefix, "", 1000)
	v := history.View{Position: history.Position{Index: p.index, Ordinal: ^uint32(0)}, Linearizable: true, Locks: locks, More: more}
	p.record(history.Response{Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	p.returned(op, history.Return{Outcome: history.OutcomeOK, View: v})
}

// mutateEvent modifies the nth event (starting at 0) for which change returns true.
func mutateEvent[E history.Event](r *run, n int, change func(*E) bool) {
	r.t.Helper()
	for i, l := range r.log.Lines {
		e, is := l.Event.(E)
		if !is || !change(&e) {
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

// drop removes the first matching event.
func drop[E history.Event](r *run, which func(E) bool) {
	r.t.Helper()
	for i, l := range r.log.Lines {
		if e, is := l.Event.(E); is && which(e) {
			r.log.Lines = append(r.log.Lines[:i], r.log.Lines[i+1:]...)
			for j := i; j < len(r.log.Lines); j++ {
				r.log.Lines[j].Seq--
			}
			return
		}
	}
	r.t.Fatal("there is nothing to leave out")
}

// keeps fails the test unless the oracle made checks and found no violation.
func (r *run) keeps(o oracle.Oracle) {
	r.t.Helper()
	v := o.Check(&r.log)
	require.True(r.t, v.OK(), "%+v", v)
}

// breaks fails the test unless the oracle reports a finding that contains says.
func (r *run) breaks(o oracle.Oracle, says string) {
	r.t.Helper()
	v := o.Check(&r.log)
	require.False(r.t, v.OK(), "nothing is found in %d checks", v.Checks)
	require.NotEmpty(r.t, v.Findings, "vacuous")
	var all []string
	for _, f := range v.Findings {
		all = append(all, f.Message)
		for _, seq := range f.Seqs {
			assert.True(r.t, seq >= 1 && seq <= uint64(len(r.log.Lines)), "finding about event %d", seq)
		}
	}
	require.Contains(r.t, strings.Join(all, "\n"), says)
}

func TestEveryOracleHasClaim(t *testing.T) {
	names := map[string]bool{}
	for _, o := range oracle.All() {
		assert.Contains(t, history.Oracles(), o.Name)
		assert.Regexp(t, `^[A-Z].*\.$`, o.Claim)
		assert.False(t, names[o.Name])
		names[o.Name] = true
	}
}

func TestEmptyHistoriesNeverPass(t *testing.T) {
	r := newRun(t)
	for _, o := range oracle.All() {
		v := o.Check(new(history.Log))
		assert.False(t, v.OK(), o.Name)
		assert.True(t, v.Vacuous(), o.Name)
		if o.Name != oracle.Time.Name { // the Time oracle still checks the entry's timestamp
			v = o.Check(&r.log)
			assert.False(t, v.OK(), o.Name)
		}
	}
}
