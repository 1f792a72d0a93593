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
	ctx          context.Context
	client       *quic.Network
	listener     transport.Listener
	connA, connB transport.Conn
}

func newQUICPair(t *testing.T) *quicPair {
	t.Helper()
	home := newCA(t)
	net := datagrams.New(simnet.Deps{Clock: clockwork.NewRealClock(), Rand: newSeededRand(1)}, datagrams.DefaultConfig())
	a, b := net.AddHost("a"), net.AddHost("b")
	cfg := quic.DefaultConfig()
	cfg.IdleTimeout = time.Hour // keep idle timeouts from closing connections
	w := &quicPair{Net: net, client: newNetwork(t, cfg, a, home.clientCredentials(t, "alice"))}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	w.ctx = ctx
	var err error
	w.listener, err = newNetwork(t, cfg, b, home.nodeCredentials(t, "n1")).Listen(b.Address(7000))
	require.NoError(t, err)
	w.connA, w.connB = w.connect(t)
	return w
}

func (p *quicPair) connect(t *testing.T) (atA, atB transport.Conn) {
	t.Helper()
	atA, err := p.client.Dial(p.ctx, p.listener.Addr())
	require.NoError(t, err)
	atB, err = p.listener.Accept(p.ctx)
	require.NoError(t, err)
	p.exchangeData(t, atA, atB)
	return atA, atB
}

// exchangeData sends data in both directions, so that both sides use their final connection IDs.
func (p *quicPair) exchangeData(t *testing.T, atA, atB transport.Conn) {
	t.Helper()
	out, err := atA.OpenStream(p.ctx, transport.PurposeOps)
	require.NoError(t, err)
	buf := make([]byte, 5)
	for i := range 3 {
		_, err = out.Write([]byte("hello"))
		require.NoError(t, err)
		if i > 0 {
			continue
		}
		in, err := atB.AcceptStream(p.ctx)
		require.NoError(t, err)
		_, err = in.Read(buf)
		require.NoError(t, err)
		_, err = in.Write([]byte("hello"))
		require.NoError(t, err)
		_, err = out.Read(buf)
		require.NoError(t, err)
	}
}

func (p *quicPair) requireLost(t *testing.T, c transport.Conn) {
	t.Helper()
	select {
	case <-c.Context().Done():
		require.ErrorIs(t, context.Cause(c.Context()), transport.ErrConnLost)
		require.ErrorContains(t, context.Cause(c.Context()), "restarted")
	case <-p.ctx.Done():
		t.Fatal("the reset was not detected")
	}
}

func TestResetConnections(t *testing.T) {
	w := newQUICPair(t)
	second, secondAtB := w.connect(t)
	w.CutLink("a", "b") // the reset arrives in spite of the cut
	w.CutLink("b", "a")
	require.NotZero(t, w.ResetConnections("b", "a"))
	for _, c := range []transport.Conn{w.connA, w.connB, second, secondAtB} {
		w.requireLost(t, c)
	}
	require.Zero(t, w.ResetConnections("a", "b"))
	w.RestoreLink("a", "b")
	w.RestoreLink("b", "a")
	w.connect(t)
}

func TestReset_Random(t *testing.T) {
	w := newQUICPair(t)
	w.SetLink("a", "b", simnet.LinkQuality{ResetRate: 1})
	out, err := w.connA.OpenStream(w.ctx, transport.PurposeOps)
	require.NoError(t, err)
	_, err = out.Write([]byte("x"))
	require.NoError(t, err)
	w.requireLost(t, w.connA)
	require.NotZero(t, w.EventCounts()[simnet.EventConnReset])
}
