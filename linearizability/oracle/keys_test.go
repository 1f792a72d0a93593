package oracle_test

import (
	"fmt"
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// callKeyOp begins an operation on the key /x, whose value is the caller's name.
func (tc *testClient) callKeyOp(operation history.Operation, hold time.Duration) uint64 {
	return tc.recordCall(history.Call{Operation: operation, Path: "/x", Mode: history.Exclusive, Data: tc.name, Hold: hold})
}

// commitKeyAction commits a gateway request for op with the correct preconditions, and returns op.
func (tc *testClient) commitKeyAction(op uint64, action history.KeyAction, hold time.Duration) uint64 {
	current := tc.model.KeyState("/x")
	tc.commitKeyChange(op, history.KeyChange{
		Path: "/x", ExpectedToken: current.Token, ExpectedExpiry: current.ExpiresAt, Action: action, Data: tc.name, Hold: hold,
	})
	return op
}

func (tc *testClient) commitKeyChange(op uint64, change history.KeyChange) {
	tc.commit(tc.keysCommand(op, change))
}

func (tc *testClient) keysCommand(op uint64, change history.KeyChange) history.Command {
	return history.Command{
		Kind: history.CommandChangeKeys, SecretHash: fmt.Sprintf("%032d%032d", tc.lastIndex, op), Principal: tc.name,
		Label: fmt.Sprint("redis host ", op), Keys: history.ListOf(change),
	}
}

func (tc *testClient) setKeyTTL(hold time.Duration) {
	tc.recordReturn(tc.commitKeyAction(tc.callKeyOp(history.OpSetKeyTTL, hold), history.KeySetExpiry, hold), okReturn(0, 0))
}

func (tc *testClient) writeWithKeyToken() {
	tc.record(history.ResourceWrite{
		Client: tc.name, Owner: 1, Path: "/x", Mode: history.Exclusive, Token: 1, GrantValid: true, Accepted: true,
	})
}

func (b *historyBuilder) advanceAndTick(d time.Duration) {
	b.advanceTime(d)
	b.tick()
}

// buildRedisKeyHistory returns two clients. The first holds a key with token 1 and a one-second TTL.
func buildRedisKeyHistory(t *testing.T) (a, b *testClient) {
	t.Helper()
	r := newHistoryBuilder(t)
	a, b = r.startClient("c1"), r.startClient("c2")
	rule := acquireOnlyRule
	rule.Path = "/x"
	a.setACL(0, operatorRule, rule)
	a.recordReturn(a.commitKeyAction(a.callKeyOp(history.OpAcquireKeys, time.Second), history.KeyPut, time.Second), okReturn(0, 0))
	a.recordReturn(a.callKeyOp(history.OpReadKeyToken, 0), okReturn(1, 0))
	a.writeWithKeyToken()
	b.recordReturn(b.callKeyOp(history.OpAcquireKeys, time.Second), rejectedReturn("ErrHeld"))
	return a, b
}

func TestOraclesAcceptRedisKeys(t *testing.T) {
	a, b := buildRedisKeyHistory(t)
	a.setKeyTTL(0)
	a.advanceAndTick(2 * time.Second)
	a.setKeyTTL(time.Minute)
	a.setKeyTTL(time.Second)
	a.advanceAndTick(800 * time.Millisecond)
	a.restoreCluster(2) // restarts the key's longest TTL
	a.advanceAndTick(time.Minute - 500*time.Millisecond)
	take, remove := b.callKeyOp(history.OpAcquireKeys, time.Second), a.callKeyOp(history.OpDeleteKeys, 0)
	a.advanceAndTick(time.Second)
	b.recordReturn(take, rejectedReturn("ErrHeld"))
	a.recordReturn(remove, rejectedReturn("ErrNotHeld"))
	for _, o := range []oracle.Oracle{
		oracle.ReferenceModel, oracle.Exclusion, oracle.Fencing, oracle.Deadlines, oracle.Permissions,
		oracle.Linearizability{}.Oracle(),
	} {
		a.requirePasses(o)
	}
}

func TestOraclesDetectRedisKeyViolations(t *testing.T) {
	const take, read, hold, remove = history.OpAcquireKeys, history.OpReadKeyToken, history.OpSetKeyTTL, history.OpDeleteKeys
	fakeReply := func(after time.Duration, operation history.Operation, reply history.Return) func(a, _ *testClient) {
		return func(a, _ *testClient) {
			a.advanceAndTick(after)
			a.recordReturn(a.callKeyOp(operation, 0), reply)
		}
	}
	oldToken := func(a, b *testClient) {
		a.advanceAndTick(time.Second)
		b.recordReturn(b.commitKeyAction(b.callKeyOp(take, 0), history.KeyPut, 0), okReturn(2, 0))
		a.recordReturn(a.callKeyOp(read, 0), okReturn(1, 0))
	}
	for name, c := range map[string]struct {
		oracle  oracle.Oracle
		want    string
		corrupt func(a, b *testClient)
	}{
		"an invented OK":       {oracle.ReferenceModel, "does not have that change", fakeReply(0, take, okReturn(0, 0))},
		"a free key is taken":  {oracle.ReferenceModel, "free throughout", fakeReply(time.Second, take, rejectedReturn("ErrHeld"))},
		"an own key is gone":   {oracle.ReferenceModel, "that value throughout", fakeReply(0, remove, rejectedReturn("ErrNotHeld"))},
		"an old token":         {oracle.ReferenceModel, "never had that token", oldToken},
		"tokens without order": {oracle.Linearizability{}.Oracle(), "no linearization point", oldToken},
		"unrequested change": {oracle.ReferenceModel, "no client has sent", func(a, _ *testClient) {
			a.commitKeyAction(99, history.KeyDelete, 0)
		}},
		"an error without a cause": {
			oracle.ReferenceModel, "is valid", fakeReply(0, take, history.Return{Outcome: history.OutcomeRejected, Detail: "ERR syntax error"}),
		},
		"another TTL": {oracle.ReferenceModel, "a different change", func(a, _ *testClient) {
			a.commitKeyAction(a.callKeyOp(hold, ttl), history.KeySetExpiry, 0)
		}},
		"an overwritten key": {oracle.ReferenceModel, "a different change", func(a, _ *testClient) {
			a.commitKeyAction(a.callKeyOp(take, 0), history.KeyPut, 0)
		}},
		"acting after the end": {oracle.Exclusion, "has ended", func(a, _ *testClient) { a.advanceAndTick(time.Second); a.writeWithKeyToken() }},
		"another token": {oracle.ReferenceModel, "has granted token 2", func(a, _ *testClient) {
			a.advanceAndTick(time.Second)
			a.recordReturn(a.commitKeyAction(a.callKeyOp(take, 0), history.KeyPut, 0), okReturn(3, 0))
		}},
		"an OK that is undone": {oracle.ReferenceModel, "then deletes the key", func(a, _ *testClient) {
			a.advanceAndTick(time.Second)
			a.recordReturn(a.commitKeyAction(a.commitKeyAction(a.callKeyOp(take, 0), history.KeyPut, 0), history.KeyDelete, 0), okReturn(0, 0))
		}},
		"two effects": {oracle.ReferenceModel, "and again", func(a, _ *testClient) {
			a.commitKeyAction(a.commitKeyAction(a.callKeyOp(hold, ttl), history.KeySetExpiry, ttl), history.KeySetExpiry, ttl)
		}},
		"an effect before LOADING": {oracle.ReferenceModel, "executes", func(a, _ *testClient) {
			a.recordReturn(a.commitKeyAction(a.callKeyOp(remove, 0), history.KeyDelete, 0), rejectedReturn(""))
		}},
		"an effect after LOADING": {oracle.ReferenceModel, "executes", func(a, _ *testClient) {
			a.recordReturn(a.callKeyOp(remove, 0), rejectedReturn(""))
			a.commitKeyAction(a.lastOp, history.KeyDelete, 0)
		}},
		"an end that was removed": {oracle.Deadlines, "had no deadline", func(a, _ *testClient) {
			a.setKeyTTL(time.Second)
			a.advanceAndTick(time.Second)
			mutateChange(a.historyBuilder, history.ChangeExtended, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt = 0 })
		}},
		"a forbidden key": {oracle.Permissions, "lacks the acquire permission", func(a, _ *testClient) {
			mutateChange(a.historyBuilder, history.ChangeGranted, func(e *history.Entry, _ int) { e.Commands[0].Principal = "stranger" })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := buildRedisKeyHistory(t)
			c.corrupt(a, b)
			a.requireViolation(c.oracle, c.want)
		})
	}
}
