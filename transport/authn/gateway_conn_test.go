package authn_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
)

func TestUnauthenticatedGatewayConnsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewRealClock()
		g := authn.New(authn.Deps{Clock: clock})
		var conns []*authn.GatewayConn
		g.SetGatewayHandler(func(v *authn.GatewayConn) { conns = append(conns, v) })
		connect := func(host byte) {
			a, err := g.BeginHandshake(t.Context(), &net.TCPAddr{IP: net.IPv4(10, 0, 0, host)}, true /* verified */, authn.WeightTCP)
			require.NoError(t, err)
			require.NoError(t, a.AwaitAdmission(nil))
			conn, _ := net.Pipe()
			g.ServeGateway(a, conn, nil)
			clock.Sleep(5 * time.Millisecond)
		}
		open := func(i int) bool { return conns[i].SetDeadline(time.Time{}) == nil }
		connect(2)
		connect(1)
		conns[1].MarkAuthenticated()
		for range 1024 {
			connect(1)
		}
		require.Equal(t, []bool{true, true, false, true, true}, []bool{open(0), open(1), open(2), open(3), open(1025)},
			"the oldest unknown peer of the busiest host gives way")
		clock.Sleep(10 * time.Second)
		require.Equal(t, []bool{false, true, false}, []bool{open(0), open(1), open(1025)})
	})
}

func TestThrottleDelaysRejectionsButAcceptsConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewRealClock()
		auth, began := authn.New(authn.Deps{Clock: clock}), clock.Now()
		conn, _ := net.Pipe()
		reject := func(ctx context.Context) bool {
			c := auth.AcceptPlain(conn)
			require.NotNil(t, c, "the next connection may have valid credentials")
			defer c.Close()
			c.ReportRejection(io.EOF)
			return c.Throttle(ctx, authn.CostRejection)
		}
		for range 3 * 1024 {
			require.True(t, reject(t.Context()))
		}
		require.InDelta(t, 2, clock.Since(began).Seconds(), 0.01)

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20_000 {
			require.False(t, reject(canceled), "canceling must not skip the wait")
		}
		require.False(t, reject(t.Context()), "the backlog is full")
		require.True(t, reject(t.Context()), "the debt must not outlast the flood")
	})
}
