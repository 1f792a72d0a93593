package tcp_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/tcp"
)

// BenchmarkBulkThroughput measures one stream between two nodes on loopback, as during a snapshot transfer.
func BenchmarkBulkThroughput(b *testing.B) {
	ca := certstest.New(b)
	listener, err := newNetwork(b, tcp.DefaultConfig(), tcp.SystemSockets{}, ca.NodeCredentials(b, "n1")).Listen("127.0.0.1:0")
	require.NoError(b, err)
	dialed, err := newNetwork(b, tcp.DefaultConfig(), tcp.SystemSockets{}, ca.NodeCredentials(b, "n2")).Dial(b.Context(), listener.Addr())
	require.NoError(b, err)
	accepted, err := listener.Accept(b.Context())
	require.NoError(b, err)
	sender, err := dialed.OpenStream(b.Context(), transport.PurposeBulk)
	require.NoError(b, err)
	chunk := make([]byte, 256<<10)
	go func() {
		for err := error(nil); err == nil; {
			_, err = sender.Write(chunk)
		}
	}()
	receiver, err := accepted.AcceptStream(b.Context())
	require.NoError(b, err)
	received := make([]byte, len(chunk))
	b.SetBytes(int64(len(chunk)))
	for b.Loop() {
		if _, err := io.ReadFull(receiver, received); err != nil {
			b.Fatal(err)
		}
	}
}
