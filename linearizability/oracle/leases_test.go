package oracle_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// onLease sends a lease command for /x. As with real HTTP clients, no response is recorded.
func (p *testClient) onLease(operation history.Operation, secret string, c history.Command) history.Grant {
	c.SecretHash = strings.Repeat(secret, 64)
	op := p.call(history.Call{Operation: operation, SecretHash: c.SecretHash, Path: "/x", Mode: c.Mode, Token: c.Token})
	p.ask(c)
	c.Principal = p.name
	r := p.commit(c)[0]
	if r.Waiter == 0 {
		p.returned(op, history.Return{Outcome: history.OutcomeOK, Session: r.Session, Token: r.Grant.Token, Floor: r.Grant.Floor})
	}
	return r.Grant
}

func (p *testClient) lease(secret string, hold time.Duration) history.Grant {
	return p.onLease(history.OpAcquireLease, secret, history.Command{
		Kind: history.CommandAcquireLease, Path: "/x", Mode: history.Exclusive, Hold: hold, Wait: -1,
	})
}

// leasing returns a run in which c2 extends and releases c1's lease and then acquires a new one. A
// third lease is abandoned.
func leasing(t *testing.T) *run {
	t.Helper()
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	both := teamOfA
	both.Path = "/x"
	a.governs(0, operator, both)
	g := a.lease("a", time.Second)
	r.record(history.ValidityCheck{
		Client: "c1", Worker: "c1/w1", Session: g.Session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
		Held: true, ValidFor: 976 * time.Millisecond,
	})
	b.onLease(history.OpExtendLease, "a", history.Command{Kind: history.CommandExtendLease})
	b.onLease(history.OpReleaseLease, "a", history.Command{Kind: history.CommandReleaseLease, Token: g.Token})
	b.lease("b", time.Minute)
	a.lease("c", time.Second)
	r.pass(10 * time.Second)
	r.tick()
	return r
}

func TestOraclesAcceptLeases(t *testing.T) {
	r := leasing(t)
	r.restore(2) // restarts the lease's TTL
	r.pass(55 * time.Second)
	r.tick()
	for _, o := range []oracle.Oracle{
		oracle.Witness, oracle.Validity, oracle.Held, oracle.Fence, oracle.Time, oracle.Permissions, oracle.Porcupine{}.Oracle(),
	} {
		r.keeps(o)
	}
}

func TestAdoptionCancelsEarlierValidity(t *testing.T) {
	relies := func(d time.Duration) *run {
		r := newRun(t)
		a, b := r.join("c1"), r.join("c2")
		g := a.lease("a", time.Minute)
		for _, hold := range []time.Duration{time.Second, time.Millisecond} { // only the first one shortens the lease
			b.onLease(history.OpExtendLease, "a", history.Command{Kind: history.CommandExtendLease, Hold: hold, Adopter: 1})
		}
		r.record(history.ValidityCheck{
			Client: "c2", Worker: "c2/w1", Session: g.Session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token, Held: true, ValidFor: d,
		})
		r.pass(time.Second)
		r.tick()
		return r
	}
	for _, o := range []oracle.Oracle{oracle.Witness, oracle.Validity, oracle.Held, oracle.Time, oracle.Porcupine{}.Oracle()} {
		relies(974 * time.Millisecond).keeps(o)
	}
	relies(30*time.Second).breaks(oracle.Validity, "is guaranteed for at most")
}

func TestWitnessChecksHTTPResponseTimes(t *testing.T) {
	told := func(waited, validFor time.Duration) *run {
		r := leasing(t)
		mutateEvent(r, 0, func(e *history.Return) bool {
			e.Waited, e.ValidFor = waited*time.Millisecond, validFor*time.Millisecond
			return e.Token == 1
		})
		return r
	}
	told(0, 980).keeps(oracle.Witness)
	told(0, 979).breaks(oracle.Witness, "do not match the log")
	told(1, 981).breaks(oracle.Witness, "do not match the log")
}

func TestWitnessFollowsGeneratedSecrets(t *testing.T) {
	// Each letter is a gateway command. A lowercase letter acquires a lease with that secret, and an
	// uppercase letter releases it.
	gateway := func(commands string) *run {
		r := leasing(t)
		p := r.join("c3")
		op := p.call(history.Call{Operation: history.OpAcquireLease, Path: "/y", Mode: history.Exclusive, HTTP: true})
		acquire := history.Command{Kind: history.CommandAcquireLease, Path: "/y", Mode: history.Exclusive, Label: fmt.Sprint(op)}
		p.ask(acquire)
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
		gateway(commands).keeps(oracle.Witness)
	}
	for _, commands := range []string{"de", "dE", "DE"} {
		gateway(commands).breaks(oracle.Witness, "no client has sent")
	}
}

func TestOraclesCatchWrongLeases(t *testing.T) {
	relies := func(d time.Duration) func(*run) {
		return func(r *run) { mutateEvent(r, 0, func(e *history.ValidityCheck) bool { e.ValidFor = d; return true }) }
	}
	told := func(instead history.Return) func(*run) {
		return func(r *run) {
			mutateEvent(r, 0, func(e *history.Return) bool {
				second := e.Token == 2
				instead.Op, instead.Session = e.Op, e.Session
				*e = instead
				return second
			})
		}
	}
	byStranger := func(kind history.CommandKind) func(*run) {
		return func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if e.Commands[0].Kind == kind {
					e.Commands[0].Principal = "stranger"
				}
				return e.Commands[0].Kind == kind
			})
		}
	}
	for name, c := range map[string]struct {
		oracle oracle.Oracle
		says   string
		spoil  func(*run)
	}{
		"no margin for clocks":  {oracle.Validity, "is guaranteed for at most", relies(996 * time.Millisecond)},
		"half of the validity":  {oracle.Held, "considers the lease", relies(490 * time.Millisecond)},
		"another floor":         {oracle.Witness, "no matching result for its secret", told(ok(2, 0))},
		"an invented timeout":   {oracle.Witness, "no matching result for its secret", told(rejected("ErrTimeout"))},
		"a released token":      {oracle.Porcupine{}.Oracle(), "no linearization point", told(ok(1, 0))},
		"a forbidden lease":     {oracle.Permissions, "lacks the acquire permission", byStranger(history.CommandAcquireLease)},
		"a forbidden extension": {oracle.Permissions, "lacks the acquire permission", byStranger(history.CommandExtendLease)},
		"another TTL in the log": {oracle.Witness, "no client has sent", func(r *run) {
			mutateEvent(r, 0, func(e *history.Request) bool { e.Command.Hold *= 2; return e.Command.Hold != 0 })
		}},
		"a place that is lost early": {oracle.Time, "a lease's queue position", func(r *run) {
			changed(r, history.ChangeWaitEnded, func(e *history.Entry, _ int) { e.Time -= time.Second })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := leasing(t)
			c.spoil(r)
			r.breaks(c.oracle, c.says)
		})
	}
}

func TestHeldAllowsLeaseStartAtRetry(t *testing.T) {
	// The client's wall clock jumps backward and is then corrected, after which the client treats its
	// lease as invalid.
	doubted := func(duringCall bool) *run {
		r := newRun(t)
		p := r.join("c1")
		c := history.Command{
			Kind: history.CommandAcquireLease, Path: "/x", Mode: history.Exclusive, Hold: time.Minute,
			SecretHash: strings.Repeat("a", 64), Principal: p.name,
		}
		op := p.call(history.Call{Operation: history.OpAcquireLease, SecretHash: c.SecretHash, Path: c.Path, Mode: c.Mode})
		r.pass(time.Second)
		if duringCall {
			r.record(history.ClockJump{Name: p.name, Offset: -time.Hour})
		}
		g := p.commit(c)[0].Grant
		p.returned(op, history.Return{Outcome: history.OutcomeOK, Session: g.Session, Token: g.Token})
		if !duringCall {
			r.record(history.ClockJump{Name: p.name, Offset: -time.Hour})
		}
		r.pass(time.Second)
		r.record(history.ClockJump{Name: p.name, Offset: time.Hour})
		r.record(history.ValidityCheck{Client: p.name, Worker: "c1/w1", Session: g.Session, Path: g.Path, Token: g.Token})
		return r
	}
	doubted(true /* duringCall */).keeps(oracle.Held)
	doubted(false /* duringCall */).breaks(oracle.Held, "considers the lease")
}
