package waitfor

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func newGraph(requests int) *Graph {
	g := new(Graph)
	g.Reset()
	for range requests {
		g.AddNode(true /* isRequest */)
	}
	return g
}

// Nodes 2 and 3 are the youngest, but each bypasses the other.
func TestVictimBreaksEveryCycle(t *testing.T) {
	g := newGraph(4)
	for _, e := range [][2]int32{{0, 1}, {1, 2}, {1, 3}, {2, 0}, {3, 0}} {
		g.AddEdge(Edge{From: e[0], To: e[1], IsBlocking: true})
	}
	assert.True(t, g.MarkGrantable())
	cycle := g.ShortestCycle(true /* isComplete */)
	assert.Len(t, cycle, 3)
	assert.EqualValues(t, 1, g.ChooseVictim(cycle, func(a, b int32) bool { return a > b }))
}

func TestSemaphoreCycleIsADeadlockOnlyWithoutSparePermits(t *testing.T) {
	for totalPermits, want := range map[uint32]bool{1: true, 2: false} {
		g := newGraph(2)
		holders := g.AddNode(false /* isRequest */)
		g.AddSemaphore(holders, totalPermits)
		g.AddPermitRequest(0, holders, 1)
		g.AddEdge(Edge{From: 0, To: holders})
		g.AddEdge(Edge{From: holders, To: 1, Permits: 1})
		g.AddEdge(Edge{From: 1, To: 0, IsBlocking: true})
		assert.Equal(t, want, g.MarkGrantable(), "%d permits", totalPermits)
		assert.Equal(t, want, g.ShortestCycle(true /* isComplete */) != nil, "%d permits", totalPermits)
	}
}
