package replica

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
)

func TestHandOffsCountEachWaiterOnce(t *testing.T) {
	assert.Equal(t, []uint32{3, 3}, findHandoffCommands([]engine.Event{
		{Kind: engine.EventGranted, Waiter: 1}, // triggered by a deadline
		{Kind: engine.EventQueued, Waiter: 4, Command: 2},
		{Kind: engine.EventGranted, Waiter: 2, Command: 3, Path: "/a"},
		{Kind: engine.EventGranted, Waiter: 2, Command: 3, Path: "/b"},
		{Kind: engine.EventGranted, Waiter: 3, Command: 3},
		{Kind: engine.EventGranted, Command: 4}, // granted without waiting
	}))
}
