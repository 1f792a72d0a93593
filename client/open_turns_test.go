//go:build !wasip1

package client

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestOpenBeginsWhereTheLastClientFoundTheLeader(t *testing.T) {
	c := &Client{
		endpoints: []string{"n1:1", "n2:1", "n3:1"}, rng: &rng{rng: rand.New(rand.NewPCG(1, 1))},
		deps: Deps{lastLeader: new(atomic.Pointer[string])},
	}
	met := func(node, leader string) {
		welcome := &lockstepv1.Welcome{Node: node, Leader: &lockstepv1.Member{Node: leader}}
		c.shareLeader(&attempt{address: node + ":1", conn: &conn{welcome: welcome}})
	}
	met("n2", "n2")
	met("n3", "n2")
	for range 10 {
		assert.Equal(t, "n2:1", c.attempts("")[0].address)
	}
	met("foreign", "foreign")
	assert.Contains(t, c.endpoints, c.attempts("")[0].address)
}

func TestOpenWaitsForItsTurnButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := make(turns, 1)
		waits := func(ctx context.Context) time.Duration {
			began := mono.Now()
			one.take(ctx, mono)()
			return mono.Since(began)
		}
		assert.Zero(t, waits(t.Context()))
		done := one.take(t.Context(), mono)
		assert.Equal(t, turnPatience, waits(t.Context()))
		hasty, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		assert.Equal(t, time.Second, waits(hasty))
		mono.AfterFunc(time.Millisecond, done)
		assert.Equal(t, time.Millisecond, waits(t.Context()))
	})
}

func TestDialOfADeadNodeKeepsOthersWaitingBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, began := make(turns, 1), mono.Now()
		late := one.takeBriefly(t.Context(), mono)
		one.takeBriefly(t.Context(), mono)
		assert.Equal(t, briefTurn, mono.Since(began))
		late()
		assert.Len(t, one, 1, "a turn ends only once")
	})
}

func TestClientAsksForTheLeaderOnlyInItsFirstRound(t *testing.T) {
	c := &Client{endpoints: []string{"n1:1", "n2:1"}, rng: &rng{rng: rand.New(rand.NewPCG(1, 1))}}
	assert.NotNil(t, c.attempts("")[0].request)
	c.failed.Store(true)
	assert.Nil(t, c.attempts("")[0].request)
}
