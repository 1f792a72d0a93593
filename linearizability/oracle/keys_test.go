package oracle_test

import (
	"fmt"
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// onKey begins an operation on the key /x, whose value is the caller's name.
func (p *testClient) onKey(operation history.Operation, hold time.Duration) uint64 {
	return p.call(history.Call{Operation: operation, Path: "/x", Mode: history.Exclusive, Data: p.name, Hold: hold})
}

// changeKey commits a gateway request for op with the correct preconditions, and returns op.
func (p *testClient) changeKey(op uint64, action history.KeyAction, hold time.Duration) uint64 {
	was := p.service.Key("/x")
	p.commitKeys(op, history.KeyChange{
		Path: "/x", ExpectedToken: was.Token, ExpectedExpiry: was.ExpiresAt, Action: action, Data: p.name, Hold: hold,
	})
	return op
}

func (p *testClient) commitKeys(op uint64, change history.KeyChange) {
	p.commit(p.keysCommand(op, change))
}

func (p *testClient) keysCommand(op uint64, change history.KeyChange) history.Command {
	return history.Command{
		Kind: history.CommandChangeKeys, SecretHash: fmt.Sprintf("%032d%032d", p.index, op), Principal: p.name,
		Label: fmt.Sprint("redis host ", op), Keys: history.ListOf(change),
	}
}

func (p *testClient) holdKey(hold time.Duration) {
	p.returned(p.changeKey(p.onKey(history.OpHoldKeys, hold), history.KeySetExpiry, hold), ok(0, 0))
}

func (p *testClient) actOnKey() {
	p.record(history.ResourceWrite{Client: p.name, Owner: 1, Path: "/x", Mode: history.Exclusive, Token: 1, GrantValid: true, Accepted: true})
}

func (r *run) tickAfter(d time.Duration) {
	r.pass(d)
	r.tick()
}

// keyed returns two clients. The first holds a key with token 1 and a one-second TTL.
func keyed(t *testing.T) (a, b *testClient) {
	t.Helper()
	r := newRun(t)
	a, b = r.join("c1"), r.join("c2")
	both := teamOfA
	both.Path = "/x"
	a.governs(0, operator, both)
	a.returned(a.changeKey(a.onKey(history.OpTakeKeys, time.Second), history.KeyPut, time.Second), ok(0, 0))
	a.returned(a.onKey(history.OpReadToken, 0), ok(1, 0))
	a.actOnKey()
	b.returned(b.onKey(history.OpTakeKeys, time.Second), rejected("ErrHeld"))
	return a, b
}

func TestOraclesAcceptKeys(t *testing.T) {
	a, b := keyed(t)
	a.holdKey(0)
	a.tickAfter(2 * time.Second)
	a.holdKey(time.Minute)
	a.holdKey(time.Second)
	a.tickAfter(800 * time.Millisecond)
	a.restore(2) // restarts the key's longest TTL
	a.tickAfter(time.Minute - 500*time.Millisecond)
	take, remove := b.onKey(history.OpTakeKeys, time.Second), a.onKey(history.OpDeleteKeys, 0)
	a.tickAfter(time.Second)
	b.returned(take, rejected("ErrHeld"))
	a.returned(remove, rejected("ErrNotHeld"))
	for _, o := range []oracle.Oracle{
		oracle.Witness, oracle.Validity, oracle.Fence, oracle.Time, oracle.Permissions,
		oracle.Porcupine{}.Oracle(),
	} {
		a.keeps(o)
	}
}

func TestOraclesCatchWrongKeys(t *testing.T) {
	const take, read, hold, remove = history.OpTakeKeys, history.OpReadToken, history.OpHoldKeys, history.OpDeleteKeys
	told := func(after time.Duration, operation history.Operation, reply history.Return) func(a, _ *testClient) {
		return func(a, _ *testClient) {
			a.tickAfter(after)
			a.returned(a.onKey(operation, 0), reply)
		}
	}
	oldToken := func(a, b *testClient) {
		a.tickAfter(time.Second)
		b.returned(b.changeKey(b.onKey(take, 0), history.KeyPut, 0), ok(2, 0))
		a.returned(a.onKey(read, 0), ok(1, 0))
	}
	for name, c := range map[string]struct {
		oracle oracle.Oracle
		says   string
		then   func(a, b *testClient)
	}{
		"an invented OK":       {oracle.Witness, "does not have that change", told(0, take, ok(0, 0))},
		"a free key is taken":  {oracle.Witness, "free throughout", told(time.Second, take, rejected("ErrHeld"))},
		"an own key is gone":   {oracle.Witness, "that value throughout", told(0, remove, rejected("ErrNotHeld"))},
		"an old token":         {oracle.Witness, "never had that token", oldToken},
		"tokens without order": {oracle.Porcupine{}.Oracle(), "no linearization point", oldToken},
		"unrequested change":   {oracle.Witness, "no client has sent", func(a, _ *testClient) { a.changeKey(99, history.KeyDelete, 0) }},
		"an error without a cause": {
			oracle.Witness, "is valid", told(0, take, history.Return{Outcome: history.OutcomeRejected, Detail: "ERR syntax error"}),
		},
		"another TTL": {oracle.Witness, "a different change", func(a, _ *testClient) {
			a.changeKey(a.onKey(hold, ttl), history.KeySetExpiry, 0)
		}},
		"an overwritten key": {oracle.Witness, "a different change", func(a, _ *testClient) {
			a.changeKey(a.onKey(take, 0), history.KeyPut, 0)
		}},
		"acting after the end": {oracle.Validity, "has ended", func(a, _ *testClient) { a.tickAfter(time.Second); a.actOnKey() }},
		"another token": {oracle.Witness, "has granted token 2", func(a, _ *testClient) {
			a.tickAfter(time.Second)
			a.returned(a.changeKey(a.onKey(take, 0), history.KeyPut, 0), ok(3, 0))
		}},
		"an OK that is undone": {oracle.Witness, "then deletes the key", func(a, _ *testClient) {
			a.tickAfter(time.Second)
			a.returned(a.changeKey(a.changeKey(a.onKey(take, 0), history.KeyPut, 0), history.KeyDelete, 0), ok(0, 0))
		}},
		"two effects": {oracle.Witness, "and again", func(a, _ *testClient) {
			a.changeKey(a.changeKey(a.onKey(hold, ttl), history.KeySetExpiry, ttl), history.KeySetExpiry, ttl)
		}},
		"an effect before LOADING": {oracle.Witness, "executes", func(a, _ *testClient) {
			a.returned(a.changeKey(a.onKey(remove, 0), history.KeyDelete, 0), rejected(""))
		}},
		"an effect after LOADING": {oracle.Witness, "executes", func(a, _ *testClient) {
			a.returned(a.onKey(remove, 0), rejected(""))
			a.changeKey(a.ops, history.KeyDelete, 0)
		}},
		"an end that was removed": {oracle.Time, "had no deadline", func(a, _ *testClient) {
			a.holdKey(time.Second)
			a.tickAfter(time.Second)
			changed(a.run, history.ChangeExtended, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt = 0 })
		}},
		"a forbidden key": {oracle.Permissions, "lacks the acquire permission", func(a, _ *testClient) {
			changed(a.run, history.ChangeGranted, func(e *history.Entry, _ int) { e.Commands[0].Principal = "stranger" })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := keyed(t)
			c.then(a, b)
			a.breaks(c.oracle, c.says)
		})
	}
}
