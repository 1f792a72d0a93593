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

// world is a test cluster in which the principal ann runs recursive changes on /a while the operator
// holds locks.
type world struct {
	*Change
	t        *testing.T
	cluster  *clienttest.Cluster
	operator *client.Client
	holder   *client.Session
	printed  bytes.Buffer
}

func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, cluster: clienttest.Start(t, nodestest.Config{})}
		w.operator, _ = w.cluster.Connect(t)
		w.holder = w.cluster.Session(t)
		ann, _ := w.cluster.ConnectAs(t, "ann")
		w.Change = &Change{Client: ann, Out: cli.Output{Stdout: &w.printed, Stderr: &w.printed}, Path: "/a", Timeout: 3 * time.Second}
		test(t, w)
	})
}

func numbered(n int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprintf("/a/%04d", i))
	}
	return paths
}

func (w *world) each(paths []string, do func(path string) (any, error)) {
	var group errgroup.Group
	group.SetLimit(100)
	for _, path := range paths {
		group.Go(func() error {
			_, err := do(path)
			return err
		})
	}
	require.NoError(w.t, group.Wait())
}

func (w *world) hold(paths ...string) {
	w.each(paths, func(path string) (any, error) { return w.acquire(path) })
}

// acquire returns a grant that is released as soon as it is revoked.
func (w *world) acquire(path string, opts ...client.LockOption) (*client.Grant, error) {
	g, err := w.holder.Lock(path, opts...).Acquire(w.t.Context())
	if err == nil {
		context.AfterFunc(g.Context(), func() { _ = g.Release(w.t.Context()) })
	}
	return g, err
}

func (w *world) set(paths ...string) {
	w.each(paths, func(path string) (any, error) { return w.holder.SetValue(w.t.Context(), path, []byte("x")) })
}

// left returns the paths that have a holder or a value.
func (w *world) left() (paths []string) {
	for l, err := range w.operator.ListLocks(w.t.Context(), "/").All() {
		require.NoError(w.t, err)
		if len(l.Holders) > 0 || l.Value != nil {
			paths = append(paths, l.Path)
		}
	}
	return paths
}

// ends checks the exit code and that the output contains text.
func (w *world) ends(ctx context.Context, stopped error, code int, text string) {
	w.t.Helper()
	assert.Equal(w.t, code, cli.Report(w.Out, w.Report(ctx, render.Table, stopped)), stopped)
	assert.Contains(w.t, w.printed.String(), text)
}

func (w *world) restrict(acl admin.ACL) {
	acl.Rules = append(acl.Rules, admin.AccessRule{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin})
	require.NoError(w.t, admin.New(w.operator).SetACL(w.t.Context(), acl, 0, false /* allowLockout */))
}

func revoke(ctx context.Context, s *client.Session, path string, token client.Token) (bool, error) {
	r, err := admin.InSession(s).Revoke(ctx, path, token)
	return r.Ended, err
}

// revokeAfter is like revoke, and calls event before request n. Later requests wait until event returns.
func revokeAfter(n int64, event func()) RevokeFunc {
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
		return revoke(ctx, s, path, token)
	}
}

func TestReleaseCoversAllPagesAndSurvivesTheLeader(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.hold(numbered(2*client.DefaultPageSize + 1)...)
		w.hold("/ab", "/a-b", "/b/a")
		err := w.Release(t.Context(), revokeAfter(500, func() { w.cluster.Crash(w.cluster.AwaitLeader()) }))
		w.ends(t.Context(), err, cli.ExitOK, "grants at and below /a: 2001 ended\n")
		assert.ElementsMatch(t, []string{"/ab", "/a-b", "/b/a"}, w.left())
	})
}

func TestReleaseLeavesNewerGrants(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.hold("/a/1")
		var waiter sync.WaitGroup
		waiter.Go(func() { w.hold("/a/1") })
		time.Sleep(time.Second)
		err := w.Release(t.Context(), revokeAfter(1, func() { w.hold("/a/2") }))
		waiter.Wait()
		w.ends(t.Context(), err, cli.ExitOK, "after the command started: 2;")
		assert.Equal(t, []string{"/a/1", "/a/2"}, w.left())
	})
}

func TestReleaseFollowsAConversion(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		g, err := w.acquire("/a", client.WithMode(client.ModeShared))
		require.NoError(t, err)
		err = w.Release(t.Context(), revokeAfter(1, func() { assert.NoError(t, g.Upgrade(t.Context())) }))
		w.ends(t.Context(), err, cli.ExitOK, ": 1 ended\n")
		assert.Empty(t, w.left())
	})
}

func TestReleaseReportsRemainingGrants(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.hold("/a/1")
		_, err := w.operator.AcquireLease(t.Context(), client.LeaseRequest{Path: "/a/2", TTL: time.Minute})
		require.NoError(t, err)
		w.ends(t.Context(), w.Release(t.Context(), revoke), cli.ExitNotAcquired, ": 1 ended, 1 asked\n")
		assert.Contains(t, w.printed.String(), "waiting for 1 of 2 grants")
	})
}

func TestReleaseSkipsForbiddenLocks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.hold(append(numbered(100), "/a/own", "/hidden")...)
		w.restrict(admin.ACL{Rules: []admin.AccessRule{
			{Principal: "ann", Path: "/a", Permissions: admin.PermissionRead},
			{Principal: "ann", Path: "/a/own", Permissions: admin.PermissionForce},
		}})
		w.Path = "/"
		w.ends(t.Context(), w.Release(t.Context(), revoke), cli.ExitNotPermitted, ": 1 ended, 100 rejected\n")
		assert.NotContains(t, w.printed.String(), "hidden")
		assert.Len(t, w.left(), 101)
	})
}

func TestInterruptedReleaseAccountsForEachGrant(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.hold(numbered(200)...)
		ctx, cancel := context.WithCancelCause(t.Context())
		err := w.Release(ctx, revokeAfter(50, func() { cancel(cli.SignalError{Signal: syscall.SIGINT}) }))
		time.Sleep(time.Second)
		left := len(w.left())
		assert.Greater(t, left, 100)
		w.ends(ctx, err, cli.ExitSignal+int(syscall.SIGINT), fmt.Sprintf(": %d asked, %d untouched\n", 200-left, left))
	})
}

func TestReleaseStopsWithoutAQuorum(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.hold(numbered(200)...)
		began := time.Now()
		err := w.Release(t.Context(), revokeAfter(50, func() {
			for _, name := range w.cluster.Followers() {
				w.cluster.Crash(name)
			}
		}))
		w.ends(t.Context(), err, cli.ExitUnavailable, " unknown, ")
		assert.Less(t, time.Since(began), 20*time.Second)
	})
}

func TestClearCoversAllPagesAndLeavesHeldLocks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.set(append(numbered(client.DefaultPageSize), "/a/held", "/ab")...)
		w.hold("/a/held")
		w.ends(t.Context(), w.Clear(t.Context()), cli.ExitNotAcquired, ": 1000 cleared, 1 rejected\n")
		assert.Equal(t, []string{"/a/held", "/ab"}, w.left())
	})
}

func TestClearUnderAQuotaShowsProgressAndLeavesNewerValues(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.set(numbered(400)...)
		w.restrict(admin.ACL{
			Rules:  []admin.AccessRule{{Principal: "ann", Path: "/a", Permissions: admin.PermissionValue}},
			Quotas: []admin.Quota{{Principal: "ann", Requests: 20}},
		})
		time.AfterFunc(2*time.Second, func() { w.set("/a/0399", "/a/new") })
		w.ends(t.Context(), w.Clear(t.Context()), cli.ExitNotAcquired, ": 399 cleared, 1 rejected\n")
		assert.Contains(t, w.printed.String(), " of 400 values\n")
		assert.Equal(t, []string{"/a/0399", "/a/new"}, w.left())
	})
}
