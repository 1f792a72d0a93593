package demo

import (
	"context"
	"errors"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
)

// Deployments wait for Deploy. Its holder waits for Schema, which a hanging migration holds.
const (
	Deploy = Root + "/deploy/production"
	Schema = Root + "/db/schema"
)

// blockedDeployments lets a migration hang until it is asked for its lock. It returns when the deployments behind it are done.
func (d *Demo) blockedDeployments(ctx context.Context) error {
	var deployments sync.WaitGroup
	defer deployments.Wait()
	return d.as(ctx, persona("dba", "db", 1, "migrate"), func(s *client.Session) error {
		return s.Lock(Schema, jobLink()).Do(ctx, func(held context.Context, g *client.Grant) error {
			d.Notef("a migration hangs, and holds up the deployments")
			for runner := 7; runner <= 10 && held.Err() == nil; runner++ {
				deployments.Go(func() { _ = d.deployment(ctx, runner) }) // the scene goes on without it
				work(held, time.Second)
			}
			<-held.Done()
			if g.Revoker() != nil {
				d.Notef("the migration has given up its lock, and the deployments go on; the next one hangs in about half a minute")
			}
			return nil
		})
	})
}

// deployment checks the schema in a nested session, as a script does that runs one `lockstep lock` under another.
func (d *Demo) deployment(ctx context.Context, runner int) error {
	link := jobLink()
	return d.as(ctx, persona("ci", "runner", runner, "deploy"), func(s *client.Session) error {
		return s.Lock(Deploy, link).Do(ctx, func(ctx context.Context, g *client.Grant) error {
			return d.as(ctx, persona("ci", "runner", runner, "check-schema"), func(nested *client.Session) error {
				return hold(ctx, nested.Lock(Schema, client.WithMode(client.ModeShared), link), 3*time.Second)
			}, client.WithOuters(client.Outer{Session: s.ID(), Owner: g.Owner()}))
		})
	})
}

// deadlock lets two transfers lock the same accounts in opposite orders.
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
				to := s.Lock(accounts[1-i], client.Within(from), client.WithWait(ttl)) // the rules may not detect deadlocks
				return hold(ctx, to, time.Second)
			})
		})
	}
	transfers.Wait()
	return errors.Join(errs[:]...)
}

// crash lets a holder fall silent. Its successor waits until the session has expired.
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
