//go:build unix

package compatibility

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/transport"
	"lockstep/transport/quic"
)

// The recordings do not cover transport framing. This test hard-codes the bytes that version 0.2.0
// sends to open a stream over TCP.
func TestTCPFramingMatchesFirstRelease(t *testing.T) {
	require.Equal(t, "lockstep/1", quic.ALPNProtocol)

	c := harness.StartCluster(t, singleNodeOptions())
	credentials, err := c.Credentials()
	require.NoError(t, err)
	conn, err := tls.Dial("tcp", c.Nodes[0].Address, credentials.ClientTLS("lockstep-tcp/1"))
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(30*time.Second)))
	read := func(n uint32) []byte {
		data := make([]byte, n)
		_, err := io.ReadFull(conn, data)
		require.NoError(t, err)
		return data
	}
	require.Equal(t, []byte{0}, read(1), "the verdict on the certificate")
	require.Equal(t, []byte{1, 0, 0, 0, 0}, read(9)[:5], "hello")
	require.Equal(t, []byte{6, 0, 0, 0, 0}, read(9)[:5], "credit for streams")
	_, err = conn.Write([]byte{
		1, 0, 0, 0, 0, 0, 1, 0, 0, // hello, with a window of 64 KiB
		2, 0, 0, 0, 1, 0, 0, 0, 3, // open stream 1 for requests
		3, 0, 0, 0, 1, 0, 0, 0, 8, // eight bytes of data
		0, 0, 0, 4, 0x08, 9, 0x38, 1, // client Hello, protocol version 9
	})
	require.NoError(t, err)
	header := read(9)
	require.Equal(t, []byte{3, 0, 0, 0, 1}, header[:5], "data on stream 1")
	welcome := decodeNodeFrames(t, transport.PurposeOps, read(binary.BigEndian.Uint32(header[5:])))[0]
	require.Contains(t, welcome, ".node=n1")
	require.NotContains(t, welcome, ".problem")
}
