package demo

import (
	"context"
	"errors"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
)

// In the blocked deployment scenario, deployments queue for DeployLockPath, whose holder is waiting
// for a stuck migration to release SchemaLockPath.
const (
	DeployLockPath = RootPath + "/deploy/production"
	SchemaLockPath = RootPath + "/db/schema"
)

// simulateStuckMigration simulates a migration that hangs until its lock is revoked. It returns once the
// queued deployments have finished.
func (d *Demo) simulateStuckMigration(ctx context.Context) error {
	var deployments sync.WaitGroup
	defer deployments.Wait()
	return d.withSession(ctx, fakeProcessOptions("dba", "db", 1, "migrate"), func(s *client.Session) error {
		return s.Lock(SchemaLockPath, withFakeJobLink()).Do(ctx, func(held context.Context, g *client.Grant) error {
			d.Notef("a migration is stuck and is blocking deployments")
			for runner := 7; runner <= 10 && held.Err() == nil; runner++ {
				deployments.Go(func() { _ = d.simulateDeployment(ctx, runner) }) // a failed deployment does not stop the scenario
				sleepWithJitter(held, time.Second)
			}
			<-held.Done()
			if g.Revoker() != nil {
				d.Notef("the migration released its lock and deployments have resumed; another migration will get stuck in about 30 seconds")
			}
			return nil
		})
	})
}

// simulateDeployment checks the schema in a nested session, like a script with nested `lockstep lock` commands.
func (d *Demo) simulateDeployment(ctx context.Context, runner int) error {
	link := withFakeJobLink()
	return d.withSession(ctx, fakeProcessOptions("ci", "runner", runner, "deploy"), func(s *client.Session) error {
		return s.Lock(DeployLockPath, link).Do(ctx, func(ctx context.Context, g *client.Grant) error {
			return d.withSession(ctx, fakeProcessOptions("ci", "runner", runner, "check-schema"), func(nested *client.Session) error {
				return holdLock(ctx, nested.Lock(SchemaLockPath, client.WithMode(client.ModeShared), link), 3*time.Second)
			}, client.WithEnclosingOwners(client.EnclosingOwner{Session: s.ID(), Owner: g.Owner()}))
		})
	})
}

// simulateDeadlock runs two transfers that lock the same accounts in opposite order.
func (d *Demo) simulateDeadlock(ctx context.Context) error {
	accounts := [2]string{RootPath + "/accounts/1017", RootPath + "/accounts/2048"}
	var errs [2]error
	var transfers, first sync.WaitGroup
	first.Add(len(accounts))
	for i := range accounts {
		transfers.Go(func() {
			arrive := sync.OnceFunc(first.Done)
			defer arrive()
			errs[i] = d.withSession(ctx, fakeProcessOptions("billing", "pay", i+1, "transfer"), func(s *client.Session) error {
				from, err := s.Lock(accounts[i]).Acquire(ctx)
				if err != nil {
					return err
				}
				defer from.Release(ctx) //nolint:errcheck // the session ends next
				arrive()
				first.Wait()
				sleepWithJitter(ctx, time.Second)
				to := s.Lock(accounts[1-i], client.Within(from), client.WithWait(sessionTTL)) // deadlock detection may be disabled
				return holdLock(ctx, to, time.Second)
			})
		})
	}
	transfers.Wait()
	return errors.Join(errs[:]...)
}

// simulateClientCrash disconnects a holder without releasing its lock, so the next client must wait
// for the session to expire.
func (d *Demo) simulateClientCrash(ctx context.Context) error {
	const path = RootPath + "/reports/sales"
	c, err := d.OpenExtraClient(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	owner, err := c.ClusterFor(ctx, RootPath)
	if err != nil {
		return err
	}
	s, err := owner.NewSession(ctx, fakeProcessOptions("cron", "batch", 2, "sales-report")...)
	if err != nil {
		return err
	}
	g, err := s.Lock(path, withFakeJobLink()).Acquire(ctx)
	if err != nil || !sleepWithJitter(ctx, 2*time.Second) {
		d.closeSession(s)
		return err
	}
	c.Close()
	token := g.Token()
	err = d.withSession(ctx, fakeProcessOptions("cron", "batch", 3, "sales-report"), func(next *client.Session) error {
		return holdLock(ctx, next.Lock(path, withFakeJobLink()), 5*time.Second)
	})
	if err != nil {
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = admin.New(d.Client).Break(cleanup, path, token) // otherwise the lock is freed when the session expires
	}
	return err
}
