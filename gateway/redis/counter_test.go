package redis

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/clienttest"
)

func TestCounterValuesAreUnique(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		replies := make([][]string, 12)
		var clients sync.WaitGroup
		for i := range replies {
			c := b.dial("a", b.Names()[i%3])
			clients.Go(func() { replies[i] = c.doEach(numberedCopies(10, "INCR fence")...) })
		}
		clients.Wait()
		require.ElementsMatch(t, numberedCopies(121, ":#")[1:], slices.Concat(replies...))
	})
}

// A range that contains a counter must not move, or the counter would restart at 1 in the new cluster.
func TestCounterPreventsRangeMove(t *testing.T) {
	withFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ *fixture) {
		c := a.dial("a", a.AwaitLeader())
		require.Equal(t, ":1", c.do("INCR fence"))
		a.startDrain(5 * time.Second)
		require.Contains(t, c.do(masterAddrCommand), "6379", "holders must find a node during a drain")
		require.Equal(t, ":2", c.do("INCR fence"))
		require.Contains(t, a.sendAsRoot(`get_range {range {prefix: "/redis"}}`).String(), "/redis/0/fence")
	})
}
