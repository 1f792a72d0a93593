package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// governs sets an access control list.
func (p *testClient) governs(version uint64, rules ...history.AccessRule) {
	p.t.Helper()
	c := p.request(history.Command{Kind: history.CommandSetACL, ACL: history.ACL{Rules: history.ListOf(rules...)}, Version: version})
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultDone, r.Kind, "%v", r)
	p.told(call, r)
}

// rejected requests a lock that the client does not have permission to acquire.
func (p *testClient) rejected(path string) {
	p.t.Helper()
	c := p.request(acquireOf(9, path, history.Exclusive, -1))
	op := p.call(callOf(c))
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ReasonForbidden, r.Reason)
	p.told(call, r)
	p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotPermitted"})
}

// watches starts a watch on "/" and returns a function that records its events.
func (p *testClient) watches() (yields func()) {
	from := len(p.log.Lines)
	p.record(history.Watch{
		Watcher: p.name + "/watch", Client: p.name, Step: history.WatchBegin, Prefix: "/",
		Resumed: true, AfterPosition: history.Position{Index: p.index, Ordinal: ^uint32(0)},
	})
	return func() {
		acl := p.service.ACL()
		for _, l := range p.log.Lines[from:] {
			e, _ := l.Event.(history.Entry)
			for _, c := range e.Changes {
				if c.Path != "" && acl.May(p.name, history.Read, c.Path) {
					p.record(history.Watch{Watcher: p.name + "/watch", Client: p.name, Step: history.WatchChange, Change: c})
				}
			}
		}
	}
}

var (
	operator = history.AccessRule{Principal: "c1", Path: "/", Permissions: history.Admin}
	teamOfA  = history.AccessRule{Principal: "c2", Path: "/a", Permissions: history.Acquire}
)

// governed returns a run in which c2 is restricted to /a and later loses that permission too.
func governed(t *testing.T) *run {
	t.Helper()
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	secret := a.acquire(1, "/secret", history.Exclusive)
	a.governs(0, operator, teamOfA)
	watched := b.watches()
	mine, held := b.acquire(1, "/a/x", history.Exclusive), a.acquire(2, "/a/y", history.Exclusive)
	b.rejected("/secret")
	a.release(a.acquire(3, "/hidden", history.Shared))
	b.list("/")
	b.try(3, "/a/y", history.Exclusive)
	w := b.queue(2, "/a/y", history.Exclusive)
	watched()
	a.governs(1, operator)
	w.returned(w.op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotPermitted"})
	b.release(mine)
	a.release(held)
	a.list("/")
	a.release(secret)
	return r
}

func TestOraclesAcceptPermissions(t *testing.T) {
	r := governed(t)
	for _, o := range []oracle.Oracle{oracle.Permissions, oracle.Witness, oracle.Watch, oracle.Porcupine{}.Oracle()} {
		v := o.Check(&r.log)
		require.True(t, v.OK(), "%s: %+v", o.Name, v)
	}
}

// An operator replaces the ACL after a restore. Sessions dropped by the restore do not count toward quotas.
func TestListIsReplacedInTheNextEpoch(t *testing.T) {
	r := newRun(t)
	a := r.join("c1")
	one := history.Quota{Principal: "c1", Sessions: 1}
	a.commit(a.request(history.Command{
		Kind: history.CommandSetACL, ACL: history.ACL{Rules: history.ListOf(operator), Quotas: history.ListOf(one)},
	}))
	r.restore(2)
	r.join("c1").governs(1, operator, teamOfA)
	r.join("c2").acquire(1, "/a/x", history.Exclusive)
	r.keeps(oracle.Permissions)
}

func TestGetLockNeedsPermissionOnItsPath(t *testing.T) {
	r := newRun(t)
	r.join("c1").governs(0, operator, history.AccessRule{Principal: "c2", Path: "/a/b", Permissions: history.Acquire})
	b, denied := r.join("c2"), history.Result{Kind: history.ResultRejected, Reason: history.ReasonForbidden}
	b.told(b.ask(history.Command{Kind: history.CommandGetLock, Path: "/a"}), denied)
	r.keeps(oracle.Witness)
	b.told(b.ask(history.Command{Kind: history.CommandGetLock, Path: "/a/b"}), denied)
	r.breaks(oracle.Witness, "contradicts the log")
}

func TestPermissionsHasNothingToCheckWithoutAList(t *testing.T) {
	require.True(t, oracle.Permissions.Check(&ordinary(t).log).Vacuous())
}

func TestPermissionsCatches(t *testing.T) {
	for name, one := range map[string]struct {
		spoil func(r *run)
		says  string
	}{
		"a listing with a hidden lock": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				if e.Client != "c2" || len(e.View.Locks) == 0 {
					return false
				}
				e.View.Locks = append([]history.Lock{{Path: "/secret"}}, e.View.Locks...)
				return true
			})
		}, "saw /secret"},
		"a session without a lock that the reader knows": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.View.Sessions = []history.SessionInfo{{Session: 1, Principal: "c1"}}
				return e.Client == "c2" && len(e.View.Locks) > 0
			})
		}, "saw /"},
		"a waiter that also wants a hidden lock": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.View.Waiters = []history.Waiter{{Path: "/a/x", AdditionalLocks: history.ListOf(history.LockRequest{Path: "/secret"})}}
				return e.Client == "c2" && len(e.View.Locks) > 0
			})
		}, "saw /secret"},
		"a rejection that names a hidden holder": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.Result.Grant.Path = "/secret"
				return e.Client == "c2" && e.Result.Reason == history.ReasonHeld
			})
		}, "saw /secret"},
		"a watch that yields a hidden change": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Watch) bool {
				e.Change.Path = "/secret"
				return e.Step == history.WatchChange
			})
		}, "saw /secret"},
		"a grant without the permission": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Results) != 1 || e.Results[0].Reason != history.ReasonForbidden {
					return false
				}
				e.Changes = []history.Change{
					{Kind: history.ChangeGranted, Session: 2, Path: "/secret", Position: history.Position{Index: e.Index, Ordinal: 1}},
				}
				return true
			})
		}, "lacks the acquire permission at /secret"},
		"a lock broken by an unauthorized client": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Results) != 1 || e.Results[0].Reason != history.ReasonForbidden {
					return false
				}
				e.Commands = []history.Command{{Kind: history.CommandRevoke, Session: 2, Path: "/secret", Token: 1}}
				e.Changes = []history.Change{{
					Kind: history.ChangeGrantEnded, Session: 1, Path: "/secret", Token: 1,
					Reason: history.EndBroken, Position: history.Position{Index: e.Index, Ordinal: 1},
				}}
				return true
			})
		}, "lacks the force permission at /secret"},
	} {
		t.Run(name, func(t *testing.T) {
			r := governed(t)
			one.spoil(r)
			r.breaks(oracle.Permissions, one.says)
		})
	}
}

func TestOtherOraclesCheckVisibleData(t *testing.T) {
	r := governed(t)
	mutateEvent(r, 0, func(e *history.Response) bool {
		found := e.Client == "c2" && len(e.View.Locks) > 0
		if found {
			e.View.Locks = e.View.Locks[1:]
		}
		return found
	})
	r.breaks(oracle.Witness, "shows")

	r = governed(t)
	drop(r, func(e history.Watch) bool { return e.Step == history.WatchChange })
	r.breaks(oracle.Watch, "skipped")

	r = governed(t)
	mutateEvent(r, 0, func(e *history.Response) bool {
		e.Result.Grant = history.Grant{}
		return e.Client == "c2" && e.Result.Reason == history.ReasonHeld
	})
	r.breaks(oracle.Witness, "but the result in entry")
}
