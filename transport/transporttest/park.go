package transporttest

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
)

// testPark checks that every event that unblocks Read or AcceptStream also triggers a Park callback.
func testPark(t *testing.T, p *connectedFixture) {
	if _, ok := p.serverConn.(transport.Parker); !ok {
		return
	}
	wakes := func(description string, cause func(), parkers ...any) {
		var woken atomic.Int32
		for _, parker := range parkers {
			require.True(t, parker.(transport.Parker).Park(func() { woken.Add(1) }), description)
		}
		cause()
		p.eventually(t, func() bool { return int(woken.Load()) == len(parkers) }, description)
		for _, parker := range parkers {
			require.False(t, parker.(transport.Parker).Park(func() {}), description)
		}
	}
	client, server := p.openStream(t)
	wakes("data", func() { mustWrite(t, client, "x") }, server)
	mustRead(t, server, 1)
	wakes("the end", func() { _ = client.CloseWrite() }, server)
	client, server = p.openStream(t)
	wakes("a reset", client.Reset, client, server)
	client, server = p.openStream(t)
	another, err := p.clientConn.OpenStream(t.Context(), transport.PurposeOps)
	require.NoError(t, err)
	wakes("a stream", func() { mustWrite(t, another, "x") }, p.serverConn)
	wakes("a close", func() { _ = p.serverConn.Close("") }, p.clientConn, client, server)
}
