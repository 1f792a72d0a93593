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
	"lockstep/internal/clientapi"
)

// probeAllSites tries all locks and revoked credentials at every running incarnation, without following
// redirects. It returns the paths that were granted.
func (w *testWorld) probeAllSites() (granted []string) {
	for _, s := range filter(w.sites, (*clusterSite).hasLeader) {
		w.tryAllLocks(s, func(ctx context.Context, g *client.Grant) {
			granted = append(granted, g.Path())
			w.checkGrantAndWriteValue(ctx, g)
		})
		if s.isActiveMember() {
			w.checkRevokedAreRejected(s)
			if slices.ContainsFunc(s.routingTable.Load().Routes, routes.Route.IsPending) {
				w.markReached("pending handoff")
			}
		}
	}
	return granted
}

func (w *testWorld) tryAllLocks(s *clusterSite, use func(context.Context, *client.Grant)) {
	w.withClient(s, w.appNetwork, func(ctx context.Context, c *client.Client) {
		session, err := c.Home().NewSession(ctx)
		if err != nil {
			return
		}
		for _, path := range lockPaths {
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

// checkGrantAndWriteValue checks a new grant and the lock's value, and writes the next value.
func (w *testWorld) checkGrantAndWriteValue(ctx context.Context, g *client.Grant) {
	w.checkGrant(g)
	want := w.currentLockState(g.Path()).lastWrittenValue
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
		w.updateLockState(g.Path(), func(l *lockState) { l.lastWrittenValue = g.Token() })
	}
}

// lockingJob is an application that waits for a lock, follows redirects, and works in the background.
type lockingJob struct {
	path, nestedPath string
	workDuration     time.Duration
	// If ignoresDrain is set, the job keeps working during a drain, until its lock is revoked.
	ignoresDrain      bool
	stop              context.CancelFunc
	inCriticalSection atomic.Bool
}

func (w *testWorld) startJobs() {
	path, count := pickRandom(w, lockPaths...), 1+w.rand.IntN(3)
	w.logf("start %d jobs on %s", count, path)
	for range count {
		ctx, stop := context.WithTimeout(w.t.Context(), time.Minute)
		j := &lockingJob{
			path: path, nestedPath: fmt.Sprint(path, "nested", len(w.jobs)), ignoresDrain: w.oneChanceIn(3), stop: stop,
			workDuration: pickRandom(w, time.Second, 10*time.Second, 30*time.Second),
		}
		w.jobs = append(w.jobs, j)
		s := w.pickCommandSite()
		cfg := clientapi.DefaultConfig(s.Addresses()...)
		w.goroutines.Go(func() {
			if c, err := w.connect(ctx, s, cfg, clientapi.Deps{Network: w.appNetwork}); err == nil {
				w.runJob(ctx, c, j)
				_ = c.Close()
			}
		})
	}
}

func (w *testWorld) runJob(ctx context.Context, c *client.Client, j *lockingJob) {
	firstOwner := w.currentLockState(j.path).lastOwner
	_ = c.Do(ctx, j.path, func(ctx context.Context, g *client.Grant) error {
		j.inCriticalSection.Store(true)
		defer j.inCriticalSection.Store(false)
		outages := w.outageCount.Load()
		if w.currentLockState(j.path).lastOwner.clusterName != firstOwner.clusterName {
			w.markReached("waiter followed a move")
		}
		w.checkGrantAndWriteValue(ctx, g)
		for end := time.Now().Add(j.workDuration); time.Now().Before(end) && (j.ignoresDrain || !w.isDraining(j.path)); {
			if !cli.Sleep(ctx, 200*time.Millisecond) {
				return nil
			}
		}
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		nested, err := c.Acquire(attempt, j.nestedPath, client.Within(g))
		if err != nil {
			if ctx.Err() == nil && w.outageCount.Load() == outages && w.isDraining(j.path) {
				w.failf("nested-locks", "the holder of %s cannot finish during a drain: %v", j.path, err)
			}
			return err
		}
		if w.isDraining(j.path) {
			w.markReached("nested lock during a drain")
		}
		return nested.Release(ctx)
	})
}

// stopJobs cancels the jobs on the given paths and waits until they have left their critical sections.
// That can take seconds, because a canceled request still waits for an unreachable cluster to confirm it.
func (w *testWorld) stopJobs(paths ...string) {
	jobs := filter(w.jobs, func(j *lockingJob) bool { return slices.Contains(paths, j.path) })
	for _, j := range jobs {
		j.stop()
	}
	for _, j := range jobs {
		for j.inCriticalSection.Load() {
			time.Sleep(10 * time.Millisecond)
		}
	}
	time.Sleep(10 * time.Millisecond) // wait for in-flight responses
}
