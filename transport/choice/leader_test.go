package choice_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/certs/certstest"
)

func TestDial_OnlyAFollowerRefusesTheRequestForTheLeader(t *testing.T) {
	home := certstest.New(t)
	node, client := newParty(t, transport.TCP, home.Node(t, "n1")), newParty(t, transport.TCP, home.Client(t, "alice"))
	address, request := listen(t, node, "127.0.0.1:0").Addr(), new(transport.LeaderRequest)
	_, err := client.Dial(transport.WithLeaderRequest(limited(t), request), address)
	require.NoError(t, err)
	require.True(t, request.Delivered.Load())

	node.SetFollows(func() bool { return true })
	for range 300 { // more than the handshakes that a host may leave unfinished
		_, err = client.Dial(transport.WithLeaderRequest(limited(t), request), address)
		require.ErrorIs(t, err, transport.ErrBusy)
	}
	_, err = client.Dial(limited(t), address)
	require.NoError(t, err)
	require.Empty(t, node.refused)
}
