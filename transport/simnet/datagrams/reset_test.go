package datagrams_test

import (
	"context"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/quic"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

// quicPair has QUIC networks on hosts a and b.
type quicPair struct {
	*datagrams.Net
	ctx      context.Context
	client   *quic.Network
	listener transport.Listener
	atA, atB transport.Conn
}

func newQUICPair(t *testing.T) *quicPair {
	t.Helper()
	home := newCA(t)
	net := datagrams.New(simnet.Deps{Mono: clockwork.NewRealClock(), Rand: chance(1)}, datagrams.DefaultConfig())
	a, b := net.Host("a"), net.Host("b")
	cfg := quic.DefaultConfig()
	cfg.IdleTimeout = time.Hour // keep idle timeouts from closing connections
	w := &quicPair{Net: net, client: newNetwork(t, cfg, a, home.client(t, "alice"))}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	w.ctx = ctx
	var err error
	w.listener, err = newNetwork(t, cfg, b, home.node(t, "n1")).Listen(b.Address(7000))
	require.NoError(t, err)
	w.atA, w.atB = w.connect(t)
	return w
}

func (w *quicPair) connect(t *testing.T) (atA, atB transport.Conn) {
	t.Helper()
	atA, err := w.client.Dial(w.ctx, w.listener.Addr())
	require.NoError(t, err)
	atB, err = w.listener.Accept(w.ctx)
	require.NoError(t, err)
	w.talk(t, atA, atB)
	return atA, atB
}

// talk sends data in both directions, so that both sides use their final connection IDs.
func (w *quicPair) talk(t *testing.T, atA, atB transport.Conn) {
	t.Helper()
	out, err := atA.OpenStream(w.ctx, transport.PurposeOps)
	require.NoError(t, err)
	buf := make([]byte, 5)
	for i := range 3 {
		_, err = out.Write([]byte("hello"))
		require.NoError(t, err)
		if i > 0 {
			continue
		}
		in, err := atB.AcceptStream(w.ctx)
		require.NoError(t, err)
		_, err = in.Read(buf)
		require.NoError(t, err)
		_, err = in.Write([]byte("hello"))
		require.NoError(t, err)
		_, err = out.Read(buf)
		require.NoError(t, err)
	}
}

func (w *quicPair) lost(t *testing.T, c transport.Conn) {
	t.Helper()
	select {
	case <-c.Context().Done():
		require.ErrorIs(t, context.Cause(c.Context()), transport.ErrLost)
		require.ErrorContains(t, context.Cause(c.Context()), "restarted")
	case <-w.ctx.Done():
		t.Fatal("the reset was not detected")
	}
}

func TestResetConnections(t *testing.T) {
	w := newQUICPair(t)
	second, secondAtB := w.connect(t)
	w.Cut("a", "b") // the reset arrives in spite of the cut
	w.Cut("b", "a")
	require.NotZero(t, w.ResetConnections("b", "a"))
	for _, c := range []transport.Conn{w.atA, w.atB, second, secondAtB} {
		w.lost(t, c)
	}
	require.Zero(t, w.ResetConnections("a", "b"))
	w.Join("a", "b")
	w.Join("b", "a")
	w.connect(t)
}

func TestReset_Random(t *testing.T) {
	w := newQUICPair(t)
	w.SetLink("a", "b", simnet.Quality{Reset: 1})
	out, err := w.atA.OpenStream(w.ctx, transport.PurposeOps)
	require.NoError(t, err)
	_, err = out.Write([]byte("x"))
	require.NoError(t, err)
	w.lost(t, w.atA)
	require.NotZero(t, w.Tally()[simnet.Broke])
}
