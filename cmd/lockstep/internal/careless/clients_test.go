package careless

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// probe tries all locks and revoked credentials at every running incarnation, without following
// redirects. It returns the paths that were granted.
func (w *world) probe() (granted []string) {
	for _, s := range filter(w.sites, (*site).hasLeader) {
		w.tryLocks(s, func(ctx context.Context, g *client.Grant) {
			granted = append(granted, g.Path())
			w.useGrant(ctx, g)
		})
		if s.isMember() {
			w.checkCredentials(s)
			if slices.ContainsFunc(s.table.Load().Routes, routes.Route.IsPending) {
				w.reach("pending handoff")
			}
		}
	}
	return granted
}

func (w *world) tryLocks(s *site, use func(context.Context, *client.Grant)) {
	w.withClient(s, w.applications, func(ctx context.Context, c *client.Client) {
		session, err := c.Home().NewSession(ctx)
		if err != nil {
			return
		}
		for _, path := range paths {
			attempt, cancel := context.WithTimeout(ctx, 20*time.Millisecond) // an inactive cluster would cause endless retries
			g, err := session.Acquire(attempt, path, client.WithWait(0))
			cancel()
			if err == nil {
				use(ctx, g)
				_ = g.Release(ctx)
			}
		}
	})
}

// useGrant checks a new grant and the lock's value, and writes the next value.
func (w *world) useGrant(ctx context.Context, g *client.Grant) {
	w.checkGrant(g)
	want := w.stateOf(g.Path()).value
	info, _, err := g.Session().Cluster().GetLock(ctx, g.Path())
	if err != nil || !g.Held() {
		return
	}
	var got uint64
	if info.Value != nil {
		got, _ = strconv.ParseUint(string(info.Value.Data), 10, 64)
	}
	if client.Token(got) < want {
		w.failf("values", "%s has the value %d, but %d was written", g.Path(), got, want)
	}
	if _, err := g.SetValue(ctx, fmt.Appendf(nil, "%d", g.Token())); err == nil {
		w.update(g.Path(), func(l *lockState) { l.value = g.Token() })
	}
}

// job is an application that waits for a lock, follows redirects, and works in the background.
type job struct {
	path, nested string
	duration     time.Duration
	// A stubborn job keeps working during a drain, until its lock is revoked.
	stubborn bool
	stop     context.CancelFunc
	// working is set while the job is in its critical section.
	working atomic.Bool
}

// startJobs starts a holder and some waiters.
func (w *world) startJobs() {
	path, count := pick(w, paths...), 1+w.rand.IntN(3)
	w.logf("start %d jobs on %s", count, path)
	for range count {
		ctx, stop := context.WithTimeout(w.t.Context(), time.Minute)
		j := &job{
			path: path, nested: fmt.Sprint(path, "nested", len(w.jobs)), stubborn: w.oneIn(3), stop: stop,
			duration: pick(w, time.Second, 10*time.Second, 30*time.Second),
		}
		w.jobs = append(w.jobs, j)
		s := w.home()
		cfg := client.DefaultConfig(s.Addresses()...)
		w.background.Go(func() {
			if c, err := w.connect(ctx, s, cfg, client.Deps{Network: w.applications}); err == nil {
				w.runJob(ctx, c, j)
				_ = c.Close()
			}
		})
	}
}

func (w *world) runJob(ctx context.Context, c *client.Client, j *job) {
	firstOwner := w.stateOf(j.path).owner
	_ = c.Do(ctx, j.path, func(ctx context.Context, g *client.Grant) error {
		j.working.Store(true)
		defer j.working.Store(false)
		outages := w.outages.Load()
		if w.stateOf(j.path).owner.cluster != firstOwner.cluster {
			w.reach("waiter followed a move")
		}
		w.useGrant(ctx, g)
		for end := time.Now().Add(j.duration); time.Now().Before(end) && (j.stubborn || !w.isDraining(j.path)); {
			if !cli.Sleep(ctx, 200*time.Millisecond) {
				return nil
			}
		}
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		nested, err := c.Acquire(attempt, j.nested, client.Within(g))
		if err != nil {
			if ctx.Err() == nil && w.outages.Load() == outages && w.isDraining(j.path) {
				w.failf("nested-locks", "the holder of %s cannot finish during a drain: %v", j.path, err)
			}
			return err
		}
		if w.isDraining(j.path) {
			w.reach("nested lock during a drain")
		}
		return nested.Release(ctx)
	})
}

// stopJobs cancels the jobs on the given paths and waits until they have left their critical sections.
// That can take seconds, because a canceled request still waits for an unreachable cluster to confirm it.
func (w *world) stopJobs(paths ...string) {
	jobs := filter(w.jobs, func(j *job) bool { return slices.Contains(paths, j.path) })
	for _, j := range jobs {
		j.stop()
	}
	for _, j := range jobs {
		for j.working.Load() {
			time.Sleep(10 * time.Millisecond)
		}
	}
	time.Sleep(10 * time.Millisecond) // wait for in-flight responses
}
