package transporttest

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
)

// testOneWayPartition checks that a one-way partition eventually closes both sides of the connection.
func testOneWayPartition(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	p.PartitionOneWay()
	mustWrite(t, server, "one way is open")
	require.Equal(t, "one way is open", p.readWhileAdvancingClock(t, client, len("one way is open")))
	mustWrite(t, client, "never heard")
	require.ErrorIs(t, p.awaitClose(t, p.serverConn), transport.ErrConnLost)
	require.ErrorIs(t, p.awaitClose(t, p.clientConn), transport.ErrConnLost)
	require.ErrorIs(t, readOneByte(server), transport.ErrConnLost)
	require.ErrorIs(t, readOneByte(client), transport.ErrConnLost)
	p.HealOneWay()
	p.clientConn, p.serverConn = p.dial(t)
	p.openStream(t)
}

func testShortOneWayPartition(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	p.PartitionOneWay()
	mustWrite(t, client, "one ")
	mustWrite(t, client, "two")
	p.HealOneWay()
	require.Equal(t, "one two", p.readWhileAdvancingClock(t, server, len("one two")))
	mustWrite(t, server, "answer")
	require.Equal(t, "answer", p.readWhileAdvancingClock(t, client, len("answer")))
	require.NoError(t, p.clientConn.Context().Err())
	require.NoError(t, p.serverConn.Context().Err())
}

func testShortPause(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	second, secondServer := p.openStream(t)
	p.PauseServer()
	mustWrite(t, client, "in ")
	mustWrite(t, second, "another stream")
	mustWrite(t, client, "order")
	require.NoError(t, second.CloseWrite())
	p.ResumeServer()
	require.Equal(t, "in order", p.readWhileAdvancingClock(t, server, len("in order")))
	require.Equal(t, "another stream", p.readWhileAdvancingClock(t, secondServer, len("another stream")))
	mustWrite(t, server, "answer")
	require.Equal(t, "answer", p.readWhileAdvancingClock(t, client, len("answer")))
	require.NoError(t, p.clientConn.Context().Err())
	require.NoError(t, p.serverConn.Context().Err())
}

func testLongPause(t *testing.T, p *connectedFixture) {
	client, _ := p.openStream(t)
	p.PauseServer()
	mustWrite(t, client, "are you there?")
	require.ErrorIs(t, p.awaitClose(t, p.clientConn), transport.ErrConnLost)
	require.ErrorIs(t, readOneByte(client), transport.ErrConnLost)
	err := p.dialExpectingError(t, p.Client, p.listener.Addr())
	require.ErrorIs(t, err, transport.ErrUnreachable)
	p.ResumeServer()
	require.ErrorIs(t, p.awaitClose(t, p.serverConn), transport.ErrConnLost, "the server must notice after resuming")

	// The failed dial is still in the server's backlog, so the listener may return that dead connection first.
	p.clientConn, p.serverConn = p.dial(t)
	client, err = p.clientConn.OpenStream(p.timeoutCtx, transport.PurposeOps)
	require.NoError(t, err)
	mustWrite(t, client, "!")
	server, err := p.serverConn.AcceptStream(p.timeoutCtx)
	if err != nil {
		p.serverConn, err = p.listener.Accept(p.timeoutCtx)
		require.NoError(t, err)
		server, err = p.serverConn.AcceptStream(p.timeoutCtx)
	}
	require.NoError(t, err)
	require.Equal(t, "!", mustRead(t, server, 1))
}

func (f *connectedFixture) readWhileAdvancingClock(t *testing.T, s transport.Stream, size int) string {
	t.Helper()
	var got string
	require.NoError(t, f.runWhileAdvancingClock(t, func() error {
		buf := make([]byte, size)
		_, err := io.ReadFull(s, buf)
		got = string(buf)
		return err
	}))
	return got
}
