package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

const (
	// A plan includes Redis lock clients with probability 1/redisKeysOneIn.
	redisKeysOneIn    = 4
	contendedKeyCount = 3
)

// addRedisKeyWorkers adds Redis lock clients, and a Go client that competes for the same locks.
func (g *generator) addRedisKeyWorkers(r *rand.Rand) {
	if !g.opts.UseAllAPIs && !random.OneIn(r, redisKeysOneIn) {
		return
	}
	clients := g.plan.Clients()
	for i := range maxLeaseWorkers {
		uncontended := withDefaults(new(AcquireRedisKeys)) // an uncontended key guarantees some grants
		uncontended.FirstKey = 20 + i                      // shares a name prefix with a contended key
		uncontended.Reacquire = true
		uncontended.AcquireCycles = 3
		w := Worker{Client: clients[i%len(clients)], Name: numberedName("w", 91+i), Steps: []Step{{Action: uncontended}}}
		for range random.Between(r, 4, 8) {
			w.Steps = append(w.Steps, Step{ThinkTime: logUniformTime(r, time.Millisecond, 500*time.Millisecond), Action: randomRedisKeysStep(r)})
		}
		g.plan.Workers = append(g.plan.Workers, w)
	}
	competitor := Worker{Client: random.Pick(r, clients...), Name: "w95"}
	for range 4 {
		competitor.Steps = append(competitor.Steps,
			Step{ThinkTime: logUniformTime(r, 200*time.Millisecond, 2*time.Second), Action: randomRedisConflictStep(r, 0)})
	}
	g.plan.Workers = append(g.plan.Workers, competitor)
}

func randomRedisKeysStep(r *rand.Rand) *AcquireRedisKeys {
	a := withDefaults(new(AcquireRedisKeys))
	maybeSet(r, 2, &a.FirstKey, r.IntN(contendedKeyCount))
	maybeSet(r, 3, &a.KeyCount, random.Between(r, 1, contendedKeyCount-a.FirstKey))
	a.TTL, a.MaxWait = logUniformTime(r, 50*time.Millisecond, 2*time.Second), logUniformTime(r, 10*time.Millisecond, 2*time.Second)
	a.HoldFor = a.TTL * time.Duration(random.Pick(r, 0, 0, 0, 1, 1, 4, 16)) / 8
	a.WriteInterval = a.HoldFor / 4
	maybeSet(r, 2, &a.ExtendTo, a.TTL*time.Duration(random.Between(r, 1, 6))/4)
	maybeSet(r, 4, &a.Timeout, logUniformTime(r, 2*time.Millisecond, time.Second))
	maybeSet(r, 8, &a.LateWriteDelay, 2*a.TTL)
	a.UseScript = random.OneIn(r, 3)
	a.RotateNodes = random.OneIn(r, 3)
	a.Reacquire = random.OneIn(r, 3)
	a.LetExpire = random.OneIn(r, 8)
	if random.OneIn(r, 3) { // create a hot key, because polling clients are only queued for hot keys
		a.FirstKey = 0
		a.KeyCount = 1
		a.AcquireCycles = random.Between(r, 4, 16)
		a.HoldFor = 0
		a.WriteInterval = 0
		a.LateWriteDelay = 0
		a.LetExpire = false
	}
	return a
}

// randomRedisConflictStep generates a step that interferes with Redis keys by holding, waiting for or revoking
// their locks.
func randomRedisConflictStep(r *rand.Rand, firstKey int) Action {
	a := withDefaults(new(Acquire))
	a.Path = RedisKeyPath(firstKey + r.IntN(contendedKeyCount))
	if random.OneIn(r, 6) {
		return &Revoke{Path: a.Path, Immediate: random.OneIn(r, 2)}
	}
	a.HoldFor, a.MaxWait = logUniformTime(r, time.Millisecond, 200*time.Millisecond), logUniformTime(r, 20*time.Millisecond, 2*time.Second)
	maybeSet(r, 6, &a.Path, "/redis/0")
	maybeSet(r, 3, &a.Mode, ModeShared)
	maybeSet(r, 3, &a.LockDelay, a.HoldFor)
	return a
}
