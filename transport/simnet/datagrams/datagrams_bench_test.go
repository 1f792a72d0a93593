package datagrams_test

import (
	"io"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/quic"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

// BenchmarkDatagrams measures the simulated network's per-packet overhead.
func BenchmarkDatagrams(b *testing.B) {
	net := datagrams.New(simnet.Deps{Clock: clockwork.NewRealClock(), Rand: newSeededRand(1)}, datagrams.DefaultConfig())
	from, err := net.AddHost("a").ListenPacket(":1")
	require.NoError(b, err)
	to, err := net.AddHost("b").ListenPacket(":1")
	require.NoError(b, err)
	buf := make([]byte, 1200)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := from.WriteTo(buf, to.LocalAddr()); err != nil {
			b.Fatal(err)
		}
		if _, _, err := to.ReadFrom(buf); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkQUICOverDatagrams measures a small request and its response.
func BenchmarkQUICOverDatagrams(b *testing.B) {
	home := newCA(b)
	net := datagrams.New(simnet.Deps{Clock: clockwork.NewRealClock(), Rand: newSeededRand(1)}, datagrams.DefaultConfig())
	client, server := net.AddHost("a"), net.AddHost("b")
	listener, err := newNetwork(b, quic.DefaultConfig(), server, home.nodeCredentials(b, "n1")).Listen(":7000")
	require.NoError(b, err)
	conn, err := newNetwork(b, quic.DefaultConfig(), client, home.clientCredentials(b, "alice")).Dial(b.Context(), server.Address(7000))
	require.NoError(b, err)
	accepted, err := listener.Accept(b.Context())
	require.NoError(b, err)
	out, err := conn.OpenStream(b.Context(), transport.PurposeOps)
	require.NoError(b, err)
	message := make([]byte, 100)
	_, err = out.Write(message)
	require.NoError(b, err)
	in, err := accepted.AcceptStream(b.Context())
	require.NoError(b, err)
	go func() { _, _ = io.Copy(in, in) }()
	_, err = io.ReadFull(out, message)
	require.NoError(b, err)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := out.Write(message); err != nil {
			b.Fatal(err)
		}
		if _, err := io.ReadFull(out, message); err != nil {
			b.Fatal(err)
		}
	}
}
