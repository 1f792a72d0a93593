package httpapi

import (
	"testing"
	"time"

	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/grpcreflect/v2"
	"github.com/stretchr/testify/require"
)

func TestReflectionIsChargedPerRequest(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		stream := grpcreflect.NewClient(b.newClient("unprivileged", "n1").withHTTP2().rpcClient(connecthttp.WithGRPC())).NewStream(t.Context())
		defer stream.Close()
		timeRequests := func(n int) time.Duration {
			began := clock.Now()
			for range n {
				_, err := stream.FileByFilename("lockstep/v1/client.proto")
				require.NoError(t, err)
			}
			return clock.Since(began)
		}
		require.Zero(t, timeRequests(20), "describing every service once is not delayed")
		require.Greater(t, timeRequests(80), 4*time.Second)
	})
}
