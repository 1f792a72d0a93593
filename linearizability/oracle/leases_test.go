package oracle_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// sendLeaseCommand sends a lease command for /x. As with real HTTP clients, no response is recorded.
func (tc *testClient) sendLeaseCommand(operation history.Operation, secret string, c history.Command) history.Grant {
	c.SecretHash = strings.Repeat(secret, 64)
	op := tc.recordCall(history.Call{Operation: operation, SecretHash: c.SecretHash, Path: "/x", Mode: c.Mode, Token: c.Token, Hold: c.Hold})
	tc.sendRequest(c)
	c.Principal = tc.name
	r := tc.commit(c)[0]
	if r.Waiter == 0 {
		tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: r.Session, Token: r.Grant.Token, Floor: r.Grant.Floor})
	}
	return r.Grant
}

func (tc *testClient) acquireLease(secret string, hold time.Duration) history.Grant {
	return tc.sendLeaseCommand(history.OpAcquireLease, secret, history.Command{
		Kind: history.CommandAcquireLease, Path: "/x", Mode: history.Exclusive, Hold: hold, Wait: -1,
	})
}

// buildLeaseHistory returns a run in which c2 extends and releases c1's lease and then acquires a new one. A
// third lease is abandoned.
func buildLeaseHistory(t *testing.T) *historyBuilder {
	t.Helper()
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	rule := acquireOnlyRule
	rule.Path = "/x"
	a.setACL(0, operatorRule, rule)
	g := a.acquireLease("a", time.Second)
	r.record(history.ValidityCheck{
		Client: "c1", Worker: "c1/w1", Session: g.Session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
		Held: true, ValidFor: 976 * time.Millisecond,
	})
	b.sendLeaseCommand(history.OpExtendLease, "a", history.Command{Kind: history.CommandExtendLease})
	b.sendLeaseCommand(history.OpReleaseLease, "a", history.Command{Kind: history.CommandReleaseLease, Token: g.Token})
	b.acquireLease("b", time.Minute)
	a.acquireLease("c", time.Second)
	r.advanceTime(10 * time.Second)
	r.tick()
	return r
}

func TestOraclesAcceptLeases(t *testing.T) {
	r := buildLeaseHistory(t)
	r.restoreCluster(2) // restarts the lease's TTL
	r.advanceTime(55 * time.Second)
	r.tick()
	for _, o := range []oracle.Oracle{
		oracle.ReferenceModel, oracle.Exclusion, oracle.Retention, oracle.Fencing, oracle.Deadlines,
		oracle.Permissions, oracle.Linearizability{}.Oracle(),
	} {
		r.requirePasses(o)
	}
}

func TestAdoptionCancelsEarlierValidity(t *testing.T) {
	withValidity := func(d time.Duration) *historyBuilder {
		r := newHistoryBuilder(t)
		a, b := r.startClient("c1"), r.startClient("c2")
		g := a.acquireLease("a", time.Minute)
		for _, hold := range []time.Duration{time.Second, time.Millisecond} { // only the first one shortens the lease
			b.sendLeaseCommand(history.OpExtendLease, "a", history.Command{Kind: history.CommandExtendLease, Hold: hold, Adopter: 1})
		}
		r.record(history.ValidityCheck{
			Client: "c2", Worker: "c2/w1", Session: g.Session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token, Held: true, ValidFor: d,
		})
		r.advanceTime(time.Second)
		r.tick()
		return r
	}
	for _, o := range []oracle.Oracle{
		oracle.ReferenceModel, oracle.Exclusion, oracle.Retention, oracle.Deadlines, oracle.Linearizability{}.Oracle(),
	} {
		withValidity(974 * time.Millisecond).requirePasses(o)
	}
	withValidity(30*time.Second).requireViolation(oracle.Exclusion, "is guaranteed for at most")
}

func TestReferenceModelChecksExtensionTTL(t *testing.T) {
	r := buildLeaseHistory(t)
	mutateEvent(r, 0, func(e *history.Call) bool {
		e.Hold = time.Minute // the log has an extension by the default TTL
		return e.Operation == history.OpExtendLease
	})
	r.requireViolation(oracle.ReferenceModel, "the log has no matching result")
}

func TestReferenceModelChecksHTTPLeaseDurations(t *testing.T) {
	withDurations := func(waited, validFor time.Duration) *historyBuilder {
		r := buildLeaseHistory(t)
		mutateEvent(r, 0, func(e *history.Return) bool {
			e.Waited, e.ValidFor = waited*time.Millisecond, validFor*time.Millisecond
			return e.Token == 1
		})
		return r
	}
	withDurations(0, 980).requirePasses(oracle.ReferenceModel)
	withDurations(0, 979).requireViolation(oracle.ReferenceModel, "do not match the log")
	withDurations(1, 981).requireViolation(oracle.ReferenceModel, "do not match the log")
}

func TestReferenceModelTracksGeneratedSecrets(t *testing.T) {
	// Each letter is a gateway command. A lowercase letter acquires a lease with that secret, and an
	// uppercase letter releases it.
	gateway := func(commands string) *historyBuilder {
		r := buildLeaseHistory(t)
		p := r.startClient("c3")
		op := p.recordCall(history.Call{Operation: history.OpAcquireLease, Path: "/y", Mode: history.Exclusive, HTTP: true})
		acquire := history.Command{Kind: history.CommandAcquireLease, Path: "/y", Mode: history.Exclusive, Label: fmt.Sprint(op)}
		p.sendRequest(acquire)
		for _, letter := range commands {
			c := acquire
			if letter < 'a' {
				c = history.Command{Kind: history.CommandReleaseLease}
			}
			c.SecretHash, c.Principal = strings.Repeat(strings.ToLower(string(letter)), 64), p.name
			p.commit(c)
		}
		return r
	}
	for _, commands := range []string{"ddD", "D", "Dd"} {
		gateway(commands).requirePasses(oracle.ReferenceModel)
	}
	for _, commands := range []string{"de", "dE", "DE"} {
		gateway(commands).requireViolation(oracle.ReferenceModel, "no client has sent")
	}
}

func TestOraclesDetectLeaseViolations(t *testing.T) {
	withValidity := func(d time.Duration) func(*historyBuilder) {
		return func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.ValidityCheck) bool { e.ValidFor = d; return true })
		}
	}
	withResult := func(result history.Return) func(*historyBuilder) {
		return func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Return) bool {
				second := e.Token == 2
				result.Op, result.Session = e.Op, e.Session
				*e = result
				return second
			})
		}
	}
	unauthorized := func(kind history.CommandKind) func(*historyBuilder) {
		return func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if e.Commands[0].Kind == kind {
					e.Commands[0].Principal = "stranger"
				}
				return e.Commands[0].Kind == kind
			})
		}
	}
	for name, c := range map[string]struct {
		oracle  oracle.Oracle
		want    string
		corrupt func(*historyBuilder)
	}{
		"no margin for clocks":  {oracle.Exclusion, "is guaranteed for at most", withValidity(996 * time.Millisecond)},
		"half of the validity":  {oracle.Retention, "considers the lease", withValidity(490 * time.Millisecond)},
		"another floor":         {oracle.ReferenceModel, "no matching result for its secret", withResult(okReturn(2, 0))},
		"an invented timeout":   {oracle.ReferenceModel, "no matching result for its secret", withResult(rejectedReturn("ErrTimeout"))},
		"a released token":      {oracle.Linearizability{}.Oracle(), "no linearization point", withResult(okReturn(1, 0))},
		"a forbidden lease":     {oracle.Permissions, "lacks the acquire permission", unauthorized(history.CommandAcquireLease)},
		"a forbidden extension": {oracle.Permissions, "lacks the acquire permission", unauthorized(history.CommandExtendLease)},
		"another TTL in the log": {oracle.ReferenceModel, "no client has sent", func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Request) bool { e.Command.Hold *= 2; return e.Command.Hold != 0 })
		}},
		"a place that is lost early": {oracle.Deadlines, "a lease's queue position", func(r *historyBuilder) {
			mutateChange(r, history.ChangeWaitEnded, func(e *history.Entry, _ int) { e.Time -= time.Second })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := buildLeaseHistory(t)
			c.corrupt(r)
			r.requireViolation(c.oracle, c.want)
		})
	}
}

func TestRetentionAllowsLeaseValidityFromRetry(t *testing.T) {
	// The client's wall clock jumps backward and is then corrected, after which the client treats its
	// lease as invalid.
	build := func(duringCall bool) *historyBuilder {
		r := newHistoryBuilder(t)
		p := r.startClient("c1")
		c := history.Command{
			Kind: history.CommandAcquireLease, Path: "/x", Mode: history.Exclusive, Hold: time.Minute,
			SecretHash: strings.Repeat("a", 64), Principal: p.name,
		}
		op := p.recordCall(history.Call{Operation: history.OpAcquireLease, SecretHash: c.SecretHash, Path: c.Path, Mode: c.Mode})
		r.advanceTime(time.Second)
		if duringCall {
			r.record(history.ClockJump{Name: p.name, Offset: -time.Hour})
		}
		g := p.commit(c)[0].Grant
		p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: g.Session, Token: g.Token})
		if !duringCall {
			r.record(history.ClockJump{Name: p.name, Offset: -time.Hour})
		}
		r.advanceTime(time.Second)
		r.record(history.ClockJump{Name: p.name, Offset: time.Hour})
		r.record(history.ValidityCheck{Client: p.name, Worker: "c1/w1", Session: g.Session, Path: g.Path, Token: g.Token})
		return r
	}
	build(true /* duringCall */).requirePasses(oracle.Retention)
	build(false /* duringCall */).requireViolation(oracle.Retention, "considers the lease")
}
