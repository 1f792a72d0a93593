package demo

import (
	"context"
	"errors"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
)

// These locks are used by the blocked deployment scenario. Deployments queue for Deploy, whose holder
// is waiting for a stuck migration to release Schema.
const (
	Deploy = Root + "/deploy/production"
	Schema = Root + "/db/schema"
)

// blockedDeployments simulates a migration that hangs until its lock is revoked. It returns once the
// queued deployments have finished.
func (d *Demo) blockedDeployments(ctx context.Context) error {
	var deployments sync.WaitGroup
	defer deployments.Wait()
	return d.as(ctx, persona("dba", "db", 1, "migrate"), func(s *client.Session) error {
		return s.Lock(Schema, jobLink()).Do(ctx, func(held context.Context, g *client.Grant) error {
			d.Notef("a migration is stuck and is blocking deployments")
			for runner := 7; runner <= 10 && held.Err() == nil; runner++ {
				deployments.Go(func() { _ = d.deployment(ctx, runner) }) // a failed deployment does not stop the scenario
				work(held, time.Second)
			}
			<-held.Done()
			if g.Revoker() != nil {
				d.Notef("the migration released its lock and deployments have resumed; another migration will get stuck in about 30 seconds")
			}
			return nil
		})
	})
}

// deployment checks the schema in a nested session, like a script with nested `lockstep lock` commands.
func (d *Demo) deployment(ctx context.Context, runner int) error {
	link := jobLink()
	return d.as(ctx, persona("ci", "runner", runner, "deploy"), func(s *client.Session) error {
		return s.Lock(Deploy, link).Do(ctx, func(ctx context.Context, g *client.Grant) error {
			return d.as(ctx, persona("ci", "runner", runner, "check-schema"), func(nested *client.Session) error {
				return hold(ctx, nested.Lock(Schema, client.WithMode(client.ModeShared), link), 3*time.Second)
			}, client.WithOuters(client.EnclosingOwner{Session: s.ID(), Owner: g.Owner()}))
		})
	})
}

// deadlock runs two transfers that lock the same accounts in opposite order.
func (d *Demo) deadlock(ctx context.Context) error {
	accounts := [2]string{Root + "/accounts/1017", Root + "/accounts/2048"}
	var errs [2]error
	var transfers, first sync.WaitGroup
	first.Add(len(accounts))
	for i := range accounts {
		transfers.Go(func() {
			arrive := sync.OnceFunc(first.Done)
			defer arrive()
			errs[i] = d.as(ctx, persona("billing", "pay", i+1, "transfer"), func(s *client.Session) error {
				from, err := s.Lock(accounts[i]).Acquire(ctx)
				if err != nil {
					return err
				}
				defer from.Release(ctx) //nolint:errcheck // the session ends next
				arrive()
				first.Wait()
				work(ctx, time.Second)
				to := s.Lock(accounts[1-i], client.Within(from), client.WithWait(ttl)) // deadlock detection may be disabled
				return hold(ctx, to, time.Second)
			})
		})
	}
	transfers.Wait()
	return errors.Join(errs[:]...)
}

// crash disconnects a holder without releasing its lock, so the next client must wait for the session to expire.
func (d *Demo) crash(ctx context.Context) error {
	const path = Root + "/reports/sales"
	c, err := d.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	owner, err := c.For(ctx, Root)
	if err != nil {
		return err
	}
	s, err := owner.NewSession(ctx, persona("cron", "batch", 2, "sales-report")...)
	if err != nil {
		return err
	}
	g, err := s.Lock(path, jobLink()).Acquire(ctx)
	if err != nil || !work(ctx, 2*time.Second) {
		d.end(s)
		return err
	}
	c.Close()
	token := g.Token()
	err = d.as(ctx, persona("cron", "batch", 3, "sales-report"), func(next *client.Session) error {
		return hold(ctx, next.Lock(path, jobLink()), 5*time.Second)
	})
	if err != nil {
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = admin.New(d.Client).Break(cleanup, path, token) // otherwise the lock is freed when the session expires
	}
	return err
}
