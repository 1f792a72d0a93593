package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// setValue writes a value and returns the response. The write is conditional on version unless it is negative.
func (tc *testClient) setValue(path, data string, version int) history.Result {
	tc.t.Helper()
	c := history.Command{Kind: history.CommandSetValue, Path: path, Data: data}
	if version >= 0 {
		c.CheckVersion, c.IfVersion = true, uint64(version)
	}
	c = tc.withHeader(c)
	op := tc.recordCall(history.Call{
		Operation: history.OpSetValue, Session: tc.session, Path: path, Data: data, CheckVersion: c.CheckVersion, IfVersion: c.IfVersion,
	})
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	tc.recordResponse(call, r)
	if r.Kind != history.ResultValueSet {
		require.Equal(tc.t, history.ReasonVersionMismatch, r.Reason)
		tc.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrValueChanged"})
		return r
	}
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Value: history.Value{Data: data, Version: r.Version}})
	return r
}

func (tc *testClient) readValue(path string) {
	op := tc.recordCall(history.Call{Operation: history.OpReadValue, Path: path})
	l, _ := tc.model.Lock(path)
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Value: l.Value})
}

func buildValueHistory(t *testing.T) *historyBuilder {
	t.Helper()
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	a.acquire(1, "/y", history.Shared) // a run needs at least one grant
	first := a.setValue("/x", "one", 0)
	b.readValue("/x")
	b.setValue("/x", "two", int(first.Version))
	a.setValue("/x", "late", int(first.Version))
	a.readValue("/x")
	b.setValue("/x", "", -1)
	a.readValue("/x")
	return r
}

func TestLinearizabilityAcceptsValueOperations(t *testing.T) {
	buildValueHistory(t).requirePasses(oracle.Linearizability{}.Oracle())
	buildValueHistory(t).requirePasses(oracle.ReferenceModel)
}

// The valid results for a read depend on whether the value could have been changed or hidden.
func TestLinearizabilityRejectsUnexplainedValues(t *testing.T) {
	none, first, newer := history.Value{}, history.Value{Data: "one", Version: 5}, history.Value{Data: "two", Version: 9}
	nothing := func(*testClient) {}
	unknownWrite := func(p *testClient) {
		p.recordReturn(p.recordCall(history.Call{Operation: history.OpSetValue, Path: "/x", Data: "two"}),
			history.Return{Outcome: history.OutcomeUnknown})
	}
	setACL := func(p *testClient) { p.sendRequest(history.Command{Kind: history.CommandSetACL}) }
	ephemeral := history.Value{Data: "one", Version: 5, GrantToken: 4}
	for name, c := range map[string]struct {
		written history.Value
		then    func(*testClient)
		read    []history.Value
		wantOK  bool
	}{
		"a value ends with its grant":            {ephemeral, nothing, []history.Value{ephemeral, none}, true},
		"it comes back":                          {ephemeral, nothing, []history.Value{none, ephemeral}, false},
		"another value ends":                     {first, nothing, []history.Value{none}, false},
		"never written":                          {first, nothing, []history.Value{newer}, false},
		"an unknown write takes effect":          {first, unknownWrite, []history.Value{first, newer}, true},
		"it is undone":                           {first, unknownWrite, []history.Value{newer, first}, false},
		"it takes effect twice":                  {first, unknownWrite, []history.Value{newer, {Data: "two", Version: 10}}, false},
		"permissions hide the value for a while": {first, setACL, []history.Value{none, first}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			a := r.startClient("c1")
			op := a.recordCall(history.Call{Operation: history.OpSetValue, Path: "/x", Data: c.written.Data})
			a.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Value: c.written})
			c.then(a)
			for _, v := range c.read {
				a.recordReturn(a.recordCall(history.Call{Operation: history.OpReadValue, Path: "/x"}),
					history.Return{Outcome: history.OutcomeOK, Value: v})
			}
			require.Equal(t, c.wantOK, oracle.Linearizability{}.Check(&r.log).OK())
		})
	}
}

func TestLinearizabilityDetectsValueViolations(t *testing.T) {
	for name, corrupt := range map[string]func(r *historyBuilder){
		"an old value is read": func(r *historyBuilder) {
			mutateEvent(r, 1, func(e *history.Return) bool { matched := e.Value.Data == "two"; e.Value.Data = "one"; return matched })
		},
		"a value is lost": func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Return) bool { matched := e.Value.Data == "one"; return matched })
			mutateEvent(r, 1, func(e *history.Return) bool {
				matched := e.Value.Data == "one"
				e.Value = history.Value{}
				return matched
			})
		},
		"an old version is written for": func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Return) bool {
				matched := e.Error == "ErrValueChanged"
				e.Error, e.Outcome, e.Value = "", history.OutcomeOK, history.Value{Data: "late", Version: 50}
				return matched
			})
		},
		"a fresh version is rejected": func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Return) bool {
				matched := e.Value.Data == "two"
				e.Error, e.Outcome, e.Value = "ErrValueChanged", history.OutcomeRejected, history.Value{}
				return matched
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := buildValueHistory(t)
			corrupt(r)
			r.requireViolation(oracle.Linearizability{}.Oracle(), "the value of /x: ")
		})
	}
}

func TestLinearizabilityChecksCachedReads(t *testing.T) {
	findings := func(maxStaleness time.Duration, responses ...string) int {
		r := newHistoryBuilder(t)
		a, b := r.startClient("c1"), r.startClient("c2")
		versions := map[string]uint64{"old": a.setValue("/x", "old", -1).Version}
		versions["new"] = a.setValue("/x", "new", -1).Version
		a.setValue("/x", "newest", -1)
		for _, data := range responses {
			r.advanceTime(time.Second)
			op := b.recordCall(history.Call{Operation: history.OpReadValue, Path: "/x", Cached: true, MaxStaleness: maxStaleness})
			b.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Value: history.Value{Data: data, Version: versions[data]}})
		}
		return len(oracle.Linearizability{}.Check(&r.log).Findings)
	}
	require.Zero(t, findings(time.Minute, "", "old", "old", "old", "new"))
	require.Positive(t, findings(3500*time.Millisecond, "old", "old", "old", "old"), "too old")
	require.Positive(t, findings(time.Minute, "new", ""), "goes back")
	require.Positive(t, findings(0, "new"), "a guard")
}
