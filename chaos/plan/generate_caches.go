package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

const (
	// At most maxCacheWorkers processes run a worker that reads through a cache.
	cacheWorkerName = "w80"
	maxCacheWorkers = 3
	// guardedCacheLockPath is the lock used by guarded caches. Other steps avoid it, because breaking a guard's lease
	// voids its guarantee.
	guardedCacheLockPath = "/guarded"
)

// addCacheWorkers adds readers for both cache types, and a writer for the guarded lock, if the plan writes values.
func (g *generator) addCacheWorkers(r *rand.Rand) {
	writes := ActionsOfType[*WriteValue](g.plan)
	if len(writes) == 0 {
		return
	}
	clients := g.plan.Clients()
	for _, client := range clients[:min(len(clients), maxCacheWorkers)] {
		w := Worker{Client: client, Name: cacheWorkerName}
		maxStale, guardTTL := logUniformTime(r, 100*time.Millisecond, 3*time.Second), logUniformTime(r, 300*time.Millisecond, 3*time.Second)
		for range random.Between(r, 4, 10) {
			a := &ReadValue{
				Path: random.Pick(r, writes...).Path, CacheStaleness: maxStale, SyncCache: random.OneIn(r, 6), ViaCacheList: random.OneIn(r, 4),
			}
			maybeSet(r, 3, &a.Path, guardedCacheLockPath)
			if random.OneIn(r, 3) {
				a = &ReadValue{Path: guardedCacheLockPath, GuardTTL: guardTTL}
			}
			w.Steps = append(w.Steps, Step{ThinkTime: logUniformTime(r, 10*time.Millisecond, 500*time.Millisecond), Action: a})
		}
		g.plan.Workers = append(g.plan.Workers, w)
	}
	write := withDefaults(new(Acquire))
	write.Path, write.ValueKind = guardedCacheLockPath, ValuePersistent
	write.HoldFor = 2 * time.Millisecond
	step := Step{ThinkTime: logUniformTime(r, 200*time.Millisecond, 2*time.Second), Action: write}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: clients[len(clients)-1], Name: "w81", Steps: []Step{step}})
}

// addConcurrentCacheReads makes several goroutines use each cache in half of the plans.
func (g *generator) addConcurrentCacheReads(r *rand.Rand) {
	if random.OneIn(r, 2) {
		return
	}
	for _, a := range ActionsOfType[*ReadValue](g.plan) {
		if a.CacheStaleness > 0 || a.GuardTTL > 0 {
			a.ExtraReaderCount = r.IntN(3)
		}
	}
}
