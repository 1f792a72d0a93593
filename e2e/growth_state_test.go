//go:build linux

package e2e

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
)

// The steps in this file build the state for BenchmarkGrowth. Most create growthRun.size items under /g.

const hotLockPath = "/g/hot"

func numberedPath(i int) string { return fmt.Sprintf("/g/%d/item-%d", i%97, i) }

func emptyCluster(*growthRun) {}

func (r *growthRun) acquireLeases(path func(int) string, opts ...client.LockOption) {
	r.leases = make([]*client.Lease, r.size)
	r.forEach(r.size, func(ctx context.Context, i int) (err error) {
		r.leases[i], err = r.client.AcquireLease(ctx, client.LeaseRequest{Path: path(i), TTL: time.Hour, Label: fmt.Sprint("job-", i)}, opts...)
		return err
	})
}

func manyLeases(r *growthRun) { r.acquireLeases(numberedPath) }

func manyNamespaces(r *growthRun) {
	r.acquireLeases(func(i int) string { return fmt.Sprintf("/team-%d/lock", i) })
}

func manySharedLeases(r *growthRun) {
	r.acquireLeases(func(int) string { return hotLockPath }, client.WithMode(client.ModeShared))
}

func manyPermits(r *growthRun) {
	r.acquireLeases(func(int) string { return hotLockPath }, client.WithPermits(1, uint32(r.size)))
}

func (r *growthRun) openSession() *client.Session {
	s, err := r.client.NewSession(r.Context(), client.WithTTL(time.Hour))
	require.NoError(r, err)
	return s
}

// manySharedSessions opens sessions that share one lock and release it when it is revoked.
func manySharedSessions(r *growthRun) {
	r.forEach(r.size, func(ctx context.Context, _ int) error {
		s, err := r.client.NewSession(ctx, client.WithTTL(time.Hour))
		if err != nil {
			return err
		}
		g, err := s.Acquire(ctx, hotLockPath, client.WithMode(client.ModeShared))
		if err == nil {
			context.AfterFunc(g.Context(), func() { _ = g.Release(ctx) })
		}
		return err
	})
}

// keepAlive prevents the client's warning about grants that are garbage collected while held.
func (r *growthRun) keepAlive(grant any) { r.Cleanup(func() { runtime.KeepAlive(grant) }) }

func manyLocksInOneSession(r *growthRun) {
	r.session = r.openSession()
	r.forEach(r.size, func(ctx context.Context, i int) error {
		g, err := r.session.Acquire(ctx, numberedPath(i))
		r.keepAlive(g)
		return err
	})
}

// manyLocksSeenByTeam spreads locks over sessions, and runs later commands as a principal that can only read /g.
func manyLocksSeenByTeam(locksPerSession int) growthStep {
	return func(r *growthRun) {
		r.forEach(r.size/locksPerSession, func(ctx context.Context, i int) error {
			s, err := r.client.NewSession(ctx, client.WithTTL(time.Hour))
			for first := 0; first < locksPerSession && err == nil; first += 20 {
				var locks []client.LockRequest
				for k := range 20 {
					locks = append(locks, client.LockRequest{Path: fmt.Sprintf("/g/%d/%d", first+k, i)})
				}
				var grants *client.Grants
				grants, err = s.Locks(locks).Acquire(ctx)
				r.keepAlive(grants)
			}
			return err
		})
		commandStep("lockstep acl allow operator / admin --yes")(r)
		commandStep("lockstep acl allow team /g read --yes")(r)
		commandStep("lockstepd certs client team --dir team --ca-dir " + r.cluster.FileLayout().CADir() +
			" --endpoints " + r.cluster.Nodes[0].Address)(r)
		r.connectionEnv = "LOCKSTEP_CONFIG=team/client.yaml"
	}
}

func manyValues(r *growthRun) {
	r.forEach(r.size, func(ctx context.Context, i int) error {
		_, err := r.client.SetValue(ctx, numberedPath(i), []byte(strings.Repeat("v", 100)))
		return err
	})
}

func manyRuns(r *growthRun) {
	r.forEach(r.size, func(ctx context.Context, i int) error {
		_, err := once.Do(ctx, r.client, fmt.Sprint("/g/job-", i), "v1", func(context.Context, *client.Grant) error { return nil })
		return err
	})
}

func manyRunsOfOneJob(r *growthRun) {
	for i := range r.size {
		_, err := once.Do(r.Context(), r.client, hotLockPath, fmt.Sprint("v", i), func(context.Context, *client.Grant) error { return nil })
		require.NoError(r, err)
	}
}

func manyLimiters(r *growthRun) {
	limiter := ratelimit.New(r.client, "/g/limit", 1, time.Hour)
	r.forEach(r.size, func(ctx context.Context, i int) error {
		_, err := limiter.ForKey(fmt.Sprint(i)).Allow(ctx, 1)
		return err
	})
}

func manyPolicies(r *growthRun) {
	r.forEach(r.size, func(ctx context.Context, i int) error {
		return admin.New(r.client).SetRules(ctx, fmt.Sprint("/team-", i), admin.RuleHierarchy(true))
	})
}

// aclFile writes acl.yaml, with one rule for each principal.
func aclFile(r *growthRun) {
	var text strings.Builder
	text.WriteString("rules:\n  - {principal: operator, path: /, permissions: admin}\n")
	for i := range r.size {
		fmt.Fprintf(&text, "  - {principal: app-%d, path: /team-%d, permissions: acquire}\n", i, i)
	}
	r.writeFile("acl.yaml", text.String())
}

func manyACLRules(r *growthRun) {
	aclFile(r)
	commandStep("lockstep acl load acl.yaml --yes")(r)
}

func manyPasswords(r *growthRun) {
	for i := range r.size {
		_, _, err := admin.New(r.client).IssuePassword(r.Context(), fmt.Sprint("app-", i), "", admin.PasswordLimits{})
		require.NoError(r, err)
	}
}

// startWaiter requests a lock in the background, and calls release once it is granted.
func (r *growthRun) startWaiter(lock *client.Lock, release func(*client.Grant) error) {
	ctx := r.Context()
	r.waiting.Go(func() error {
		g, err := lock.Acquire(ctx)
		if err != nil {
			r.waiterErr.Store(&err)
			return err
		}
		return release(g)
	})
}

func (r *growthRun) awaitStatus(what string, isReached func(*admin.Status) bool) {
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if s := r.cluster.NodeStatus(r.cluster.Nodes[0]); s != nil && isReached(s) {
			return
		}
	}
	r.Fatal("timed out waiting for ", what)
}

func (r *growthRun) awaitAllQueued() {
	r.awaitStatus("the requests to be queued", func(s *admin.Status) bool {
		if err := r.waiterErr.Load(); err != nil {
			r.Fatal(*err)
		}
		return int(s.Waiters) == r.size
	})
}

// longQueueWith queues requests behind one grant, which has all permits of a semaphore.
func longQueueWith(holder client.LockOption, waiter func(i int) client.LockOption) growthStep {
	return func(r *growthRun) {
		var err error
		r.grant, err = r.openSession().Acquire(r.Context(), hotLockPath, holder)
		require.NoError(r, err)
		r.keepAlive(r.grant)
		for i := range r.size {
			if i%250 == 0 { // a client sends its requests for one lock one at a time
				r.session, err = r.cluster.NewClient(r).NewSession(r.Context(), client.WithTTL(time.Hour))
				require.NoError(r, err)
			}
			r.startWaiter(r.session.Lock(hotLockPath, waiter(i)), func(g *client.Grant) error { return g.Release(r.Context()) })
		}
		r.awaitAllQueued()
	}
}

func longQueue(r *growthRun) {
	exclusive := client.WithMode(client.ModeExclusive)
	longQueueWith(exclusive, func(int) client.LockOption { return exclusive })(r)
}

// longWaitChain makes each owner hold one lock and wait for the previous owner's lock.
func longWaitChain(r *growthRun) {
	sessions := make([]*client.Session, r.size/50+1)
	for i := range sessions {
		sessions[i] = r.openSession()
	}
	grants := make([]*client.Grant, r.size+1)
	r.forEach(len(grants), func(ctx context.Context, i int) (err error) {
		grants[i], err = sessions[i/50].Acquire(ctx, numberedPath(i))
		return err
	})
	r.grant = grants[0]
	r.keepAlive(grants)
	for i, held := range grants[1:] {
		r.startWaiter(held.Session().Lock(numberedPath(i), client.Within(held)), func(g *client.Grant) error {
			if err := g.Release(r.Context()); err != nil {
				return err
			}
			return held.Release(r.Context())
		})
	}
	r.awaitAllQueued()
}

// manyWatchers starts watches that each end after one grant event.
func manyWatchers(path func(int) string) growthStep {
	return func(r *growthRun) {
		var c *client.Client
		var starting sync.WaitGroup
		for i := range r.size {
			if i%500 == 0 {
				c = r.cluster.NewClient(r)
			}
			events := c.Watch(r.Context(), path(i), client.WatchListing())
			starting.Add(1)
			markStarted := sync.OnceFunc(starting.Done)
			r.watching.Go(func() error {
				for event, err := range events {
					markStarted()
					if err != nil || event.Kind == client.EventGranted {
						return err
					}
				}
				return nil
			})
		}
		starting.Wait()
	}
}
