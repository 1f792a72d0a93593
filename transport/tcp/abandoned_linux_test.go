package tcp

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
)

func TestNoHandshakeForAbandonedDial(t *testing.T) {
	l, err := SystemSockets{}.Listen("127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	far, err := SystemSockets{}.Dial(t.Context(), l.Addr().String())
	require.NoError(t, err)
	near, err := l.Accept()
	require.NoError(t, err)
	defer near.Close()
	_, err = far.Write([]byte("the beginning of a handshake"))
	require.NoError(t, err)
	require.False(t, isClosedByPeer(near))
	far.Close()
	require.Eventually(t, func() bool { return isClosedByPeer(near) }, time.Minute, time.Millisecond)
	_, err = NewTLSHandshaker(authn.NewStatic(nil)).Server(t.Context(), newSocket(near))
	require.ErrorIs(t, err, errPeerDisconnected)
}
