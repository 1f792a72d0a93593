package transporttest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
)

func testPeerIdentity(t *testing.T, p *connectedFixture) {
	require.Equal(t, "node/"+ServerNodeID, p.clientConn.Peer().Principal)
	require.Equal(t, ServerNodeID, p.clientConn.Peer().Node)
	require.NotEmpty(t, p.clientConn.Peer().Address)
	require.Equal(t, ClientPrincipal, p.serverConn.Peer().Principal)
	require.Empty(t, p.serverConn.Peer().Node)
	require.NotEmpty(t, p.serverConn.Peer().Address)
	require.NoError(t, p.clientConn.Context().Err())
}

func testDialNoListener(t *testing.T, p *connectedFixture) {
	err := p.dialExpectingError(t, p.Client, p.UnreachableAddress)
	require.ErrorIs(t, err, transport.ErrUnreachable)
}

func testDialCanceledContext(t *testing.T, p *connectedFixture) {
	ctx, cancel := context.WithCancel(p.timeoutCtx)
	cancel()
	_, err := p.Client.Dial(ctx, p.listener.Addr())
	require.ErrorIs(t, err, context.Canceled)
}

func testDialBadAddress(t *testing.T, p *connectedFixture) {
	_, err := p.Client.Dial(p.timeoutCtx, p.BadAddress)
	require.ErrorIs(t, err, transport.ErrInvalidAddress)
	_, err = p.Server.Listen(p.BadAddress)
	require.ErrorIs(t, err, transport.ErrInvalidAddress)
}

func testDialByUntrusted(t *testing.T, p *connectedFixture) {
	err := p.dialExpectingError(t, p.Untrusted, p.listener.Addr())
	require.ErrorIs(t, err, transport.ErrRejected)
	require.ErrorContains(t, err, "certificate")

	client, server := p.dial(t) // the untrusted connection must not be accepted
	require.Equal(t, ClientPrincipal, server.Peer().Principal)
	require.NoError(t, client.Context().Err())
}

func testDialToUntrusted(t *testing.T, p *connectedFixture) {
	listener, err := p.Untrusted.Listen(p.UntrustedAddress)
	require.NoError(t, err)
	defer listener.Close()
	err = p.dialExpectingError(t, p.Client, listener.Addr())
	require.ErrorIs(t, err, transport.ErrRejected)
	require.ErrorContains(t, err, "certificate")
}

func testDialUnresponsivePeer(t *testing.T, p *connectedFixture) {
	p.Partition()
	err := p.dialExpectingError(t, p.Client, p.listener.Addr())
	require.ErrorIs(t, err, transport.ErrUnreachable)
}

func testAddressInUse(t *testing.T, p *connectedFixture) {
	_, err := p.Server.Listen(p.listener.Addr())
	require.ErrorIs(t, err, transport.ErrAddressInUse)
	require.ErrorContains(t, err, p.listener.Addr())
}

func testAcceptCanceledContext(t *testing.T, p *connectedFixture) {
	ctx, cancel := context.WithCancel(p.timeoutCtx)
	cancel()
	_, err := p.listener.Accept(ctx)
	require.ErrorIs(t, err, context.Canceled)
	_, err = p.serverConn.AcceptStream(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, p.serverConn.Context().Err(), "the connection must stay open")
	p.openStream(t)
}

func testAcceptAfterClose(t *testing.T, p *connectedFixture) {
	waiting := runAsync(func() (any, error) { return p.listener.Accept(p.timeoutCtx) })
	require.NoError(t, p.listener.Close())
	require.ErrorIs(t, <-waiting, transport.ErrClosed)
	_, err := p.listener.Accept(p.timeoutCtx)
	require.ErrorIs(t, err, transport.ErrClosed)
	require.NoError(t, p.listener.Close(), "twice is fine")
}

func testListenerClose(t *testing.T, p *connectedFixture) {
	require.NoError(t, p.listener.Close())
	require.ErrorIs(t, p.awaitClose(t, p.serverConn), transport.ErrClosed)
	require.ErrorIs(t, p.awaitClose(t, p.clientConn), transport.ErrClosed)

	again, err := p.Server.Listen(p.listener.Addr())
	require.NoError(t, err, "the address is free again")
	defer again.Close()
	p.listener = again
	p.clientConn, p.serverConn = p.dial(t)
	p.openStream(t)
}

// newCloseReasonTest returns a test that closes a connection with reason and expects both sides to report want.
func newCloseReasonTest(reason, want string) func(*testing.T, *connectedFixture) {
	return func(t *testing.T, p *connectedFixture) {
		t.Helper()
		client, server := p.openStream(t)
		require.NoError(t, p.clientConn.Close(reason))

		for _, side := range []struct {
			conn   transport.Conn
			stream transport.Stream
			remote bool
		}{{p.clientConn, client, false}, {p.serverConn, server, true}} {
			cause := p.awaitClose(t, side.conn)
			var closed *transport.CloseError
			require.ErrorAs(t, cause, &closed)
			require.Equal(t, transport.CloseError{Reason: want, Remote: side.remote}, *closed)

			_, err := side.conn.OpenStream(p.timeoutCtx, transport.PurposeOps)
			require.ErrorIs(t, err, transport.ErrClosed)
			_, err = side.conn.AcceptStream(p.timeoutCtx)
			require.ErrorIs(t, err, transport.ErrClosed)
			require.ErrorIs(t, readOneByte(side.stream), transport.ErrClosed)
			require.ErrorIs(t, writeOneByte(side.stream), transport.ErrClosed)
		}
		require.NoError(t, p.clientConn.Close("twice is fine"))
	}
}

func testCloseUnblocksCalls(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	filled, _ := p.openStream(t)
	calls := []func() error{
		func() error { return readOneByte(client) },
		func() error { return readOneByte(server) },
		func() error { _, err := p.clientConn.AcceptStream(p.timeoutCtx); return err },
		func() error { _, err := p.serverConn.AcceptStream(p.timeoutCtx); return err },
		func() error { return writeUntilError(filled) },
	}
	results := make(chan error, len(calls))
	for _, call := range calls {
		go func() { results <- call() }()
	}
	require.NoError(t, p.serverConn.Close("enough"))
	for range calls {
		require.ErrorIs(t, <-results, transport.ErrClosed)
	}
}

func testHalfOpen(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	p.Partition()
	for _, side := range []struct {
		conn   transport.Conn
		stream transport.Stream
	}{{p.clientConn, client}, {p.serverConn, server}} {
		require.ErrorIs(t, p.awaitClose(t, side.conn), transport.ErrConnLost)
		require.ErrorIs(t, readOneByte(side.stream), transport.ErrConnLost)
		_, err := side.conn.OpenStream(p.timeoutCtx, transport.PurposeOps)
		require.ErrorIs(t, err, transport.ErrConnLost)
	}
	p.Heal()
	p.clientConn, p.serverConn = p.dial(t)
	p.openStream(t)
}

func testShortPartition(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	p.Partition()
	mustWrite(t, client, "held back")
	p.Heal()
	var got string
	require.NoError(t, p.runWhileAdvancingClock(t, func() error {
		buf := make([]byte, len("held back"))
		n, err := server.Read(buf)
		got = string(buf[:n])
		return err
	}))
	require.Equal(t, "held back", got)
	require.NoError(t, p.clientConn.Context().Err())
}
