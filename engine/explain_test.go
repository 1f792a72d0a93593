package engine

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/cow"
)

// Explain reports at least one blocker for every waiter, and every reported blocker exists.
func TestProp_EveryWaitIsExplained(t *testing.T) {
	explained := 0
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 11))
		c := newRandomLockWorkload(t, rng, []DeadlockScheme{SchemeTimeout, SchemeDetect, SchemeWoundWait}[seed%3])
		for range 60 {
			c.apply(c.randomCommand(rng))
			for path := range cow.All(&c.e.locks) {
				for _, x := range c.e.Explain(path, 100) {
					explained++
					require.NotEmpty(t, x.Blockers, "seed %d: waiter %d waits for %s, and for no reason", seed, x.Waiter.ID, path)
					for _, by := range x.Blockers {
						require.True(t, by.Holder != nil || by.WaiterAhead != nil, "there are no lock-delays here")
						require.True(t, by.WaiterAhead == nil || by.WaiterAhead.ID != x.Waiter.ID)
					}
				}
			}
		}
	}
	require.Greater(t, explained, 1000)
}

func TestExplainReportsLockDelaysInHierarchy(t *testing.T) {
	s := newScenario(t)
	open := func(c Command) { s.apply(c) }
	open(&OpenSession{SecretHash: [32]byte{1}, TTL: DefaultTTL, Grace: DefaultTTL / 2, Principal: "p"})
	q := uint64(0)
	next := func() Request { q++; return Request{Session: 1, Sequence: q} }
	open(&SetRules{Request: next(), Path: "/a", Hierarchy: SwitchOn})
	open(&Acquire{Request: next(), Owner: 1, Path: "/a/b", Mode: Shared, Hold: time.Second, LockDelay: time.Hour})
	s.now = 2 * time.Second
	open(&Acquire{Request: next(), Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever})
	open(&Acquire{Request: next(), Owner: 3, Path: "/a/b/c", Mode: Exclusive, Wait: WaitForever})
	whole, part := s.engine.Explain("/a", 9), s.engine.Explain("/a/b/c", 9)
	closed := &LockDelay{Mode: Shared, Token: 1, ExpiresAt: LogTime(2*time.Second + time.Hour)}
	require.Equal(t, []Blocker{{Path: "/a/b", LockDelay: closed}}, whole[0].Blockers)
	require.Len(t, part[0].Blockers, 2)
	require.EqualValues(t, 1, part[0].Blockers[0].WaiterAhead.ID, "who requested the whole came first")
	require.Equal(t, Blocker{Path: "/a/b", Mode: IntentExclusive, LockDelay: closed}, part[0].Blockers[1])
}

// A view's sessions and waiters do not change while the engine applies entries. Run with -race.
func TestExplainDuringApply(t *testing.T) {
	type viewContents struct {
		Sessions    []SessionInfo
		Grants      [][]Grant
		Waiters     [][]Waiter
		Revocations [][]Revocation
		Explained   [][]ExplainedWaiter
	}
	readAll := func(v *View) (all viewContents) {
		for s := range v.Sessions(0) {
			all.Sessions = append(all.Sessions, s)
			all.Grants, all.Waiters = append(all.Grants, v.SessionGrants(s.ID)), append(all.Waiters, v.SessionWaiters(s.ID))
			all.Revocations = append(all.Revocations, v.SessionRevocations(s.ID, 100))
		}
		for l := range v.Locks("", "") {
			all.Explained = append(all.Explained, v.Explain(l.Path, 100))
		}
		return all
	}
	var wg sync.WaitGroup
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 13))
		c := newRandomLockWorkload(t, rng, []DeadlockScheme{SchemeDetect, SchemeWoundWait}[seed%2])
		for range 60 {
			v := c.e.View()
			first := readAll(v)
			c.apply(c.randomCommand(rng))
			wg.Go(func() { assert.Equal(t, first, readAll(v)) })
			c.apply(c.randomCommand(rng))
		}
		wg.Wait()
	}
}
