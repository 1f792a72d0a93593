package demo

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"lockstep/client"
)

const shardsPerIndexer = 8

func (d *Demo) startHealthyClients(ctx context.Context) {
	worker := func(identity []client.SessionOption, busy, idle time.Duration, next func(*client.Session) *client.Lock) {
		d.startScenarioLoop(ctx, 3*time.Second, func(ctx context.Context) error {
			return d.withSession(ctx, identity, func(s *client.Session) (err error) {
				for err == nil && sleepWithJitter(ctx, idle) {
					err = holdLock(ctx, next(s), busy)
				}
				return err
			})
		})
	}
	for i := range 3 {
		d.startScenarioLoop(ctx, 5*time.Second, func(ctx context.Context) error { return d.runIndexer(ctx, i) })
		worker(fakeProcessOptions("shop", "web", i+1, "storefront"), 5*time.Second, time.Second, func(s *client.Session) *client.Lock {
			return s.Lock(RootPath+"/catalog", client.WithMode(client.ModeShared))
		})
	}
	worker(fakeProcessOptions("cron", "batch", 1, "import-prices"), 2*time.Second, 30*time.Second, func(s *client.Session) *client.Lock {
		return s.Lock(RootPath+"/catalog", withFakeJobLink())
	})
	for i := range 4 {
		worker(fakeProcessOptions("shop", "app", i+1, "checkout"), 3*time.Second, time.Second, func(s *client.Session) *client.Lock {
			return s.Lock(fmt.Sprint(RootPath, "/orders/", 7301+rand.N(12)))
		})
		worker(fakeProcessOptions("ci", "runner", i+1, "browser-tests"), 8*time.Second, 2*time.Second, func(s *client.Session) *client.Lock {
			return s.Lock(RootPath+"/ci/browsers", client.WithPermits(1, 3), withFakeJobLink())
		})
	}
}

// runIndexer holds a set of shard locks until it is canceled or loses them.
func (d *Demo) runIndexer(ctx context.Context, i int) error {
	shards := make([]client.LockRequest, shardsPerIndexer)
	for k := range shards {
		shards[k].Path = fmt.Sprintf("%s/search/shard-%02d", RootPath, i*shardsPerIndexer+k)
	}
	return d.withSession(ctx, fakeProcessOptions("search", "index", i+1, "indexer"), func(s *client.Session) error {
		return s.Locks(shards).Do(ctx, func(ctx context.Context, _ *client.Grants) error {
			<-ctx.Done()
			return nil
		})
	})
}
