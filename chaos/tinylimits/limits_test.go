package tinylimits_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/chaos/tinylimits"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// If the padding fills the queue, the view request behind it is rejected even on an idle stream.
func TestPeerQueueIsLargerThanPadding(t *testing.T) {
	i := slices.IndexFunc(tinylimits.All[:], func(l tinylimits.Limit) bool { return l.String() == "peerrpc.sendQueueBytes" })
	require.NotEqual(t, -1, i)
	require.Greater(t, tinylimits.All[i].Min, len(transport.AppendFrame(nil, peers.PaddingFrame())))
}
