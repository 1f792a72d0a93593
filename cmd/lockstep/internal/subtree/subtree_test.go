package subtree

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/nodes/nodestest"
)

// subtreeFixture is a test cluster in which the principal ann runs recursive changes on /a while the operator
// holds locks.
type subtreeFixture struct {
	*BulkChange
	t             *testing.T
	cluster       *clienttest.Cluster
	operator      *client.Client
	holderSession *client.Session
	output        bytes.Buffer
}

func withFixture(t *testing.T, test func(t *testing.T, w *subtreeFixture)) {
	synctest.Test(t, func(t *testing.T) {
		w := &subtreeFixture{t: t, cluster: clienttest.Start(t, nodestest.Config{})}
		w.operator, _ = w.cluster.Connect(t)
		w.holderSession = w.cluster.Session(t)
		ann, _ := w.cluster.ConnectAs(t, "ann")
		w.BulkChange = &BulkChange{
			Client: ann, Out: cli.Output{Stdout: &w.output, Stderr: &w.output}, RootPath: "/a", ReleaseTimeout: 3 * time.Second,
		}
		test(t, w)
	})
}

func numberedPaths(n int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprintf("/a/%04d", i))
	}
	return paths
}

func (f *subtreeFixture) forEachPath(paths []string, do func(path string) (any, error)) {
	var group errgroup.Group
	group.SetLimit(100)
	for _, path := range paths {
		group.Go(func() error {
			_, err := do(path)
			return err
		})
	}
	require.NoError(f.t, group.Wait())
}

func (f *subtreeFixture) holdLocks(paths ...string) {
	f.forEachPath(paths, func(path string) (any, error) { return f.acquireRevocable(path) })
}

// acquireRevocable returns a grant that is released as soon as it is revoked.
func (f *subtreeFixture) acquireRevocable(path string, opts ...client.LockOption) (*client.Grant, error) {
	g, err := f.holderSession.Lock(path, opts...).Acquire(f.t.Context())
	if err == nil {
		context.AfterFunc(g.Context(), func() { _ = g.Release(f.t.Context()) })
	}
	return g, err
}

func (f *subtreeFixture) setValues(paths ...string) {
	f.forEachPath(paths, func(path string) (any, error) { return f.holderSession.SetValue(f.t.Context(), path, []byte("x")) })
}

// remainingPaths returns the paths that have a holder or a value.
func (f *subtreeFixture) remainingPaths() (paths []string) {
	for l, err := range f.operator.ListLocks(f.t.Context(), "/").All() {
		require.NoError(f.t, err)
		if len(l.Holders) > 0 || l.Value != nil {
			paths = append(paths, l.Path)
		}
	}
	return paths
}

// assertReport checks the exit code and that the output contains text.
func (f *subtreeFixture) assertReport(ctx context.Context, stopErr error, code int, text string) {
	f.t.Helper()
	assert.Equal(f.t, code, cli.ReportError(f.Out, f.PrintReport(ctx, render.FormatTable, stopErr)), stopErr)
	assert.Contains(f.t, f.output.String(), text)
}

func (f *subtreeFixture) setACL(acl admin.ACL) {
	acl.Rules = append(acl.Rules, admin.AccessRule{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin})
	require.NoError(f.t, admin.New(f.operator).SetACL(f.t.Context(), acl, 0, false /* allowLockout */))
}

func revokeGrantByToken(ctx context.Context, s *client.Session, path string, token client.Token) (bool, error) {
	r, err := admin.InSession(s).Revoke(ctx, path, token)
	return r.Ended, err
}

// revokeWithHook calls event before request n. Later requests wait until event returns.
func revokeWithHook(n int64, event func()) RevokeFunc {
	var sent atomic.Int64
	happened := make(chan struct{})
	return func(ctx context.Context, s *client.Session, path string, token client.Token) (bool, error) {
		switch i := sent.Add(1); {
		case i == n:
			event()
			close(happened)
		case i > n:
			<-happened
		}
		return revokeGrantByToken(ctx, s, path, token)
	}
}

func TestReleaseCoversAllPagesAcrossLeaderCrash(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.holdLocks(numberedPaths(2*client.DefaultPageSize + 1)...)
		w.holdLocks("/ab", "/a-b", "/b/a")
		err := w.ReleaseGrants(t.Context(), revokeWithHook(500, func() { w.cluster.Crash(w.cluster.AwaitLeader()) }))
		w.assertReport(t.Context(), err, cli.ExitOK, "grants at and below /a: 2001 ended\n")
		assert.ElementsMatch(t, []string{"/ab", "/a-b", "/b/a"}, w.remainingPaths())
	})
}

func TestReleaseSkipsNewerGrants(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.holdLocks("/a/1")
		var waiter sync.WaitGroup
		waiter.Go(func() { w.holdLocks("/a/1") })
		time.Sleep(time.Second)
		err := w.ReleaseGrants(t.Context(), revokeWithHook(1, func() { w.holdLocks("/a/2") }))
		waiter.Wait()
		w.assertReport(t.Context(), err, cli.ExitOK, "after the command started: 2;")
		assert.Equal(t, []string{"/a/1", "/a/2"}, w.remainingPaths())
	})
}

func TestReleaseRevokesConvertedGrant(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		g, err := w.acquireRevocable("/a", client.WithMode(client.ModeShared))
		require.NoError(t, err)
		err = w.ReleaseGrants(t.Context(), revokeWithHook(1, func() { assert.NoError(t, g.Upgrade(t.Context())) }))
		w.assertReport(t.Context(), err, cli.ExitOK, ": 1 ended\n")
		assert.Empty(t, w.remainingPaths())
	})
}

func TestReleaseReportsRemainingGrants(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.holdLocks("/a/1")
		_, err := w.operator.AcquireLease(t.Context(), client.LeaseRequest{Path: "/a/2", TTL: time.Minute})
		require.NoError(t, err)
		w.assertReport(t.Context(), w.ReleaseGrants(t.Context(), revokeGrantByToken), cli.ExitNotAcquired, ": 1 ended, 1 asked\n")
		assert.Contains(t, w.output.String(), "waiting for 1 of 2 grants")
	})
}

func TestReleaseSkipsForbiddenLocks(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.holdLocks(append(numberedPaths(100), "/a/own", "/hidden")...)
		w.setACL(admin.ACL{Rules: []admin.AccessRule{
			{Principal: "ann", Path: "/a", Permissions: admin.PermissionRead},
			{Principal: "ann", Path: "/a/own", Permissions: admin.PermissionForce},
		}})
		w.RootPath = "/"
		w.assertReport(t.Context(), w.ReleaseGrants(t.Context(), revokeGrantByToken), cli.ExitNotPermitted, ": 1 ended, 100 rejected\n")
		assert.NotContains(t, w.output.String(), "hidden")
		assert.Len(t, w.remainingPaths(), 101)
	})
}

func TestInterruptedReleaseAccountsForEachGrant(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.holdLocks(numberedPaths(200)...)
		ctx, cancel := context.WithCancelCause(t.Context())
		err := w.ReleaseGrants(ctx, revokeWithHook(50, func() { cancel(cli.SignalError{Signal: syscall.SIGINT}) }))
		time.Sleep(time.Second)
		left := len(w.remainingPaths())
		assert.Greater(t, left, 100)
		w.assertReport(ctx, err, cli.ExitSignalBase+int(syscall.SIGINT), fmt.Sprintf(": %d asked, %d untouched\n", 200-left, left))
	})
}

func TestReleaseStopsWithoutAQuorum(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.holdLocks(numberedPaths(200)...)
		began := time.Now()
		err := w.ReleaseGrants(t.Context(), revokeWithHook(50, func() {
			for _, name := range w.cluster.Followers() {
				w.cluster.Crash(name)
			}
		}))
		w.assertReport(t.Context(), err, cli.ExitUnavailable, " unknown, ")
		assert.Less(t, time.Since(began), 20*time.Second)
	})
}

func TestClearCoversAllPagesAndSkipsHeldLocks(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.setValues(append(numberedPaths(client.DefaultPageSize), "/a/held", "/ab")...)
		w.holdLocks("/a/held")
		w.assertReport(t.Context(), w.ClearValues(t.Context()), cli.ExitNotAcquired, ": 1000 cleared, 1 rejected\n")
		assert.Equal(t, []string{"/a/held", "/ab"}, w.remainingPaths())
	})
}

func TestThrottledClearShowsProgressAndSkipsNewerValues(t *testing.T) {
	withFixture(t, func(t *testing.T, w *subtreeFixture) {
		w.setValues(numberedPaths(400)...)
		w.setACL(admin.ACL{
			Rules:  []admin.AccessRule{{Principal: "ann", Path: "/a", Permissions: admin.PermissionValue}},
			Quotas: []admin.Quota{{Principal: "ann", Requests: 20}},
		})
		time.AfterFunc(2*time.Second, func() { w.setValues("/a/0399", "/a/new") })
		w.assertReport(t.Context(), w.ClearValues(t.Context()), cli.ExitNotAcquired, ": 399 cleared, 1 rejected\n")
		assert.Contains(t, w.output.String(), " of 400 values\n")
		assert.Equal(t, []string{"/a/0399", "/a/new"}, w.remainingPaths())
	})
}
