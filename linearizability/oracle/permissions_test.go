package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func (tc *testClient) setACL(version uint64, rules ...history.AccessRule) {
	tc.t.Helper()
	c := tc.withHeader(history.Command{Kind: history.CommandSetACL, ACL: history.ACL{Rules: history.ListOf(rules...)}, Version: version})
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ResultDone, r.Kind, "%v", r)
	tc.recordResponse(call, r)
}

func (tc *testClient) tryForbiddenLock(path string) {
	tc.t.Helper()
	c := tc.withHeader(acquireCommand(9, path, history.Exclusive, -1))
	op := tc.recordCall(acquireCallFor(c))
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ReasonForbidden, r.Reason)
	tc.recordResponse(call, r)
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotPermitted"})
}

// startWatch starts a watch on "/" and returns a function that records its events.
func (tc *testClient) startWatch() (deliverEvents func()) {
	from := len(tc.log.Lines)
	tc.record(history.Watch{
		Watcher: tc.name + "/watch", Client: tc.name, Step: history.WatchBegin, Prefix: "/",
		Resumed: true, AfterPosition: history.Position{Index: tc.lastIndex, Ordinal: ^uint32(0)},
	})
	return func() {
		acl := tc.model.ACL()
		for _, l := range tc.log.Lines[from:] {
			e, _ := l.Event.(history.Entry)
			for _, c := range e.Changes {
				if c.Path != "" && acl.Allows(tc.name, history.PermissionRead, c.Path) {
					tc.record(history.Watch{Watcher: tc.name + "/watch", Client: tc.name, Step: history.WatchChange, Change: c})
				}
			}
		}
	}
}

var (
	operatorRule    = history.AccessRule{Principal: "c1", Path: "/", Permissions: history.PermissionAdmin}
	acquireOnlyRule = history.AccessRule{Principal: "c2", Path: "/a", Permissions: history.PermissionAcquire}
)

// buildACLHistory returns a run in which c2 is restricted to /a and later loses that permission too.
func buildACLHistory(t *testing.T) *historyBuilder {
	t.Helper()
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	secret := a.acquire(1, "/secret", history.Exclusive)
	a.setACL(0, operatorRule, acquireOnlyRule)
	deliverEvents := b.startWatch()
	mine, held := b.acquire(1, "/a/x", history.Exclusive), a.acquire(2, "/a/y", history.Exclusive)
	b.tryForbiddenLock("/secret")
	a.release(a.acquire(3, "/hidden", history.Shared))
	b.listLocks("/")
	b.tryHeldLock(3, "/a/y", history.Exclusive)
	w := b.queueAcquire(2, "/a/y", history.Exclusive)
	deliverEvents()
	a.setACL(1, operatorRule)
	w.recordReturn(w.op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotPermitted"})
	b.release(mine)
	a.release(held)
	a.listLocks("/")
	a.release(secret)
	return r
}

func TestOraclesAcceptPermissions(t *testing.T) {
	r := buildACLHistory(t)
	for _, o := range []oracle.Oracle{oracle.Permissions, oracle.ReferenceModel, oracle.Watches, oracle.Linearizability{}.Oracle()} {
		v := o.Check(&r.log)
		require.True(t, v.OK(), "%s: %+v", o.Name, v)
	}
}

// An operator replaces the ACL after a restore. Sessions dropped by the restore do not count toward quotas.
func TestPermissionsTracksACLChangeAfterRestore(t *testing.T) {
	r := newHistoryBuilder(t)
	a := r.startClient("c1")
	quota := history.Quota{Principal: "c1", Sessions: 1}
	a.commit(a.withHeader(history.Command{
		Kind: history.CommandSetACL, ACL: history.ACL{Rules: history.ListOf(operatorRule), Quotas: history.ListOf(quota)},
	}))
	r.restoreCluster(2)
	r.startClient("c1").setACL(1, operatorRule, acquireOnlyRule)
	r.startClient("c2").acquire(1, "/a/x", history.Exclusive)
	r.requirePasses(oracle.Permissions)
}

func TestGetLockNeedsPermissionOnItsPath(t *testing.T) {
	r := newHistoryBuilder(t)
	r.startClient("c1").setACL(0, operatorRule, history.AccessRule{Principal: "c2", Path: "/a/b", Permissions: history.PermissionAcquire})
	b, denied := r.startClient("c2"), history.Result{Kind: history.ResultRejected, Reason: history.ReasonForbidden}
	b.recordResponse(b.sendRequest(history.Command{Kind: history.CommandGetLock, Path: "/a"}), denied)
	r.requirePasses(oracle.ReferenceModel)
	b.recordResponse(b.sendRequest(history.Command{Kind: history.CommandGetLock, Path: "/a/b"}), denied)
	r.requireViolation(oracle.ReferenceModel, "contradicts the log")
}

func TestPermissionsIsVacuousWithoutACL(t *testing.T) {
	require.True(t, oracle.Permissions.Check(&buildTypicalHistory(t).log).Vacuous())
}

func TestPermissionsDetectsViolations(t *testing.T) {
	for name, c := range map[string]struct {
		corrupt func(r *historyBuilder)
		want    string
	}{
		"a listing with a hidden lock": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				if e.Client != "c2" || len(e.View.Locks) == 0 {
					return false
				}
				e.View.Locks = append([]history.Lock{{Path: "/secret"}}, e.View.Locks...)
				return true
			})
		}, "saw /secret"},
		"a session without a lock that the reader knows": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.View.Sessions = []history.SessionInfo{{Session: 1, Principal: "c1"}}
				return e.Client == "c2" && len(e.View.Locks) > 0
			})
		}, "saw /"},
		"a waiter that also wants a hidden lock": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.View.Waiters = []history.Waiter{{Path: "/a/x", AdditionalLocks: history.ListOf(history.LockRequest{Path: "/secret"})}}
				return e.Client == "c2" && len(e.View.Locks) > 0
			})
		}, "saw /secret"},
		"a rejection that names a hidden holder": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.Result.Grant.Path = "/secret"
				return e.Client == "c2" && e.Result.Reason == history.ReasonHeld
			})
		}, "saw /secret"},
		"a watch that yields a hidden change": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Watch) bool {
				e.Change.Path = "/secret"
				return e.Step == history.WatchChange
			})
		}, "saw /secret"},
		"a grant without the permission": {func(r *historyBuilder) {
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
		"a lock broken by an unauthorized client": {func(r *historyBuilder) {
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
			r := buildACLHistory(t)
			c.corrupt(r)
			r.requireViolation(oracle.Permissions, c.want)
		})
	}
}

func TestOraclesDetectOmittedReadableData(t *testing.T) {
	r := buildACLHistory(t)
	mutateEvent(r, 0, func(e *history.Response) bool {
		found := e.Client == "c2" && len(e.View.Locks) > 0
		if found {
			e.View.Locks = e.View.Locks[1:]
		}
		return found
	})
	r.requireViolation(oracle.ReferenceModel, "shows")

	r = buildACLHistory(t)
	dropEvent(r, func(e history.Watch) bool { return e.Step == history.WatchChange })
	r.requireViolation(oracle.Watches, "skipped")

	r = buildACLHistory(t)
	mutateEvent(r, 0, func(e *history.Response) bool {
		e.Result.Grant = history.Grant{}
		return e.Client == "c2" && e.Result.Reason == history.ReasonHeld
	})
	r.requireViolation(oracle.ReferenceModel, "but the result in entry")
}

func TestPermissionsChecksRevokedCertificates(t *testing.T) {
	const violation = "its certificate c2 was already revoked"
	for name, c := range map[string]struct {
		commit func(r *historyBuilder, revoke, request history.Command)
		want   string // empty if the history is valid
	}{
		"request before the revocation": {func(r *historyBuilder, revoke, request history.Command) { r.commit(request, revoke) }, ""},
		"request in the same entry":     {func(r *historyBuilder, revoke, request history.Command) { r.commit(revoke, request) }, violation},
		"request in the next entry": {func(r *historyBuilder, revoke, request history.Command) {
			r.commit(revoke)
			r.commit(request)
		}, violation},
		"rejected revocation": {func(r *historyBuilder, revoke, request history.Command) {
			revoke.Version++
			r.commit(revoke, request)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			operator, p := r.startClient("c1"), r.startClient("c2")
			mutateEvent(r, 0, func(e *history.Process) bool { e.CertSerial = e.Name; return e.Name == p.name })
			revoke := operator.withHeader(history.Command{
				Kind: history.CommandSetACL, ACL: history.ACL{Revoked: history.ListOf(history.RevokedCertificate{Serial: "c2"})},
			})
			request := p.withHeader(acquireCommand(1, "/p", history.Exclusive, -1))
			p.sendRequest(request)
			c.commit(r, revoke, request)
			if c.want == "" {
				require.Zero(t, oracle.Permissions.Check(&r.log).Violations)
				return
			}
			r.requireViolation(oracle.Permissions, c.want)
		})
	}
}
