//go:build !wasip1

package client

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestClientAsksForTheLeaderOnlyInItsFirstRound(t *testing.T) {
	c := &Client{endpoints: []string{"n1:1", "n2:1"}, rng: &rng{rng: rand.New(rand.NewPCG(1, 1))}}
	assert.NotNil(t, c.attempts("")[0].request)
	c.failed.Store(true)
	assert.Nil(t, c.attempts("")[0].request)
}
