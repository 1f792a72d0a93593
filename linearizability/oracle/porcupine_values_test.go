package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// set writes a value and returns the response. The write is conditional on version unless it is negative.
func (p *testClient) set(path, data string, version int) history.Result {
	p.t.Helper()
	c := history.Command{Kind: history.CommandSetValue, Path: path, Data: data}
	if version >= 0 {
		c.CheckVersion, c.IfVersion = true, uint64(version)
	}
	c = p.request(c)
	op := p.call(history.Call{
		Operation: history.OpSetValue, Session: p.session, Path: path, Data: data, CheckVersion: c.CheckVersion, IfVersion: c.IfVersion,
	})
	call := p.ask(c)
	r := p.commit(c)[0]
	p.told(call, r)
	if r.Kind != history.ResultValueSet {
		require.Equal(p.t, history.ReasonVersionMismatch, r.Reason)
		p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrValueChanged"})
		return r
	}
	p.returned(op, history.Return{Outcome: history.OutcomeOK, Value: history.Value{Data: data, Version: r.Version}})
	return r
}

func (p *testClient) read(path string) {
	op := p.call(history.Call{Operation: history.OpReadValue, Path: path})
	l, _ := p.service.Lock(path)
	p.returned(op, history.Return{Outcome: history.OutcomeOK, Value: l.Value})
}

func valued(t *testing.T) *run {
	t.Helper()
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	a.acquire(1, "/y", history.Shared) // a run needs at least one grant
	first := a.set("/x", "one", 0)
	b.read("/x")
	b.set("/x", "two", int(first.Version))
	a.set("/x", "late", int(first.Version))
	a.read("/x")
	b.set("/x", "", -1)
	a.read("/x")
	return r
}

func TestPorcupineFollowsValues(t *testing.T) {
	valued(t).keeps(oracle.Porcupine{}.Oracle())
	valued(t).keeps(oracle.Witness)
}

// The valid results for a read depend on whether the value could have been changed or hidden.
func TestPorcupineAllowsOnlyValuesWithACause(t *testing.T) {
	none, first, newer := history.Value{}, history.Value{Data: "one", Version: 5}, history.Value{Data: "two", Version: 9}
	nothing := func(*testClient) {}
	unknownWrite := func(p *testClient) {
		p.returned(p.call(history.Call{Operation: history.OpSetValue, Path: "/x", Data: "two"}), history.Return{Outcome: history.OutcomeUnknown})
	}
	permissions := func(p *testClient) { p.ask(history.Command{Kind: history.CommandSetACL}) }
	ephemeral := history.Value{Data: "one", Version: 5, GrantToken: 4}
	for name, c := range map[string]struct {
		written history.Value
		then    func(*testClient)
		read    []history.Value
		right   bool
	}{
		"a value ends with its grant":            {ephemeral, nothing, []history.Value{ephemeral, none}, true},
		"it comes back":                          {ephemeral, nothing, []history.Value{none, ephemeral}, false},
		"another value ends":                     {first, nothing, []history.Value{none}, false},
		"never written":                          {first, nothing, []history.Value{newer}, false},
		"an unknown write takes effect":          {first, unknownWrite, []history.Value{first, newer}, true},
		"it is undone":                           {first, unknownWrite, []history.Value{newer, first}, false},
		"it takes effect twice":                  {first, unknownWrite, []history.Value{newer, {Data: "two", Version: 10}}, false},
		"permissions hide the value for a while": {first, permissions, []history.Value{none, first}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRun(t)
			a := r.join("c1")
			op := a.call(history.Call{Operation: history.OpSetValue, Path: "/x", Data: c.written.Data})
			a.returned(op, history.Return{Outcome: history.OutcomeOK, Value: c.written})
			c.then(a)
			for _, v := range c.read {
				a.returned(a.call(history.Call{Operation: history.OpReadValue, Path: "/x"}), history.Return{Outcome: history.OutcomeOK, Value: v})
			}
			require.Equal(t, c.right, oracle.Porcupine{}.Check(&r.log).OK())
		})
	}
}

func TestPorcupineCatchesWrongValues(t *testing.T) {
	for name, spoiled := range map[string]func(r *run){
		"an old value is read": func(r *run) {
			mutateEvent(r, 1, func(e *history.Return) bool { was := e.Value.Data == "two"; e.Value.Data = "one"; return was })
		},
		"a value is lost": func(r *run) {
			mutateEvent(r, 0, func(e *history.Return) bool { was := e.Value.Data == "one"; return was })
			mutateEvent(r, 1, func(e *history.Return) bool { was := e.Value.Data == "one"; e.Value = history.Value{}; return was })
		},
		"an old version is written for": func(r *run) {
			mutateEvent(r, 0, func(e *history.Return) bool {
				was := e.Error == "ErrValueChanged"
				e.Error, e.Outcome, e.Value = "", history.OutcomeOK, history.Value{Data: "late", Version: 50}
				return was
			})
		},
		"a fresh version is rejected": func(r *run) {
			mutateEvent(r, 0, func(e *history.Return) bool {
				was := e.Value.Data == "two"
				e.Error, e.Outcome, e.Value = "ErrValueChanged", history.OutcomeRejected, history.Value{}
				return was
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := valued(t)
			spoiled(r)
			r.breaks(oracle.Porcupine{}.Oracle(), "the value of /x: ")
		})
	}
}

func TestPorcupineChecksCachedReads(t *testing.T) {
	findings := func(bound time.Duration, responses ...string) int {
		r := newRun(t)
		a, b := r.join("c1"), r.join("c2")
		versions := map[string]uint64{"old": a.set("/x", "old", -1).Version}
		versions["new"] = a.set("/x", "new", -1).Version
		a.set("/x", "newest", -1)
		for _, data := range responses {
			r.pass(time.Second)
			op := b.call(history.Call{Operation: history.OpReadValue, Path: "/x", Cached: true, MaxStaleness: bound})
			b.returned(op, history.Return{Outcome: history.OutcomeOK, Value: history.Value{Data: data, Version: versions[data]}})
		}
		return len(oracle.Porcupine{}.Check(&r.log).Findings)
	}
	require.Zero(t, findings(time.Minute, "", "old", "old", "old", "new"))
	require.Positive(t, findings(3500*time.Millisecond, "old", "old", "old", "old"), "too old")
	require.Positive(t, findings(time.Minute, "new", ""), "goes back")
	require.Positive(t, findings(0, "new"), "a guard")
}
