package authn_test

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
)

func TestUnknownGatewayConnsAreFewAndBrief(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewRealClock()
		g := authn.New(authn.Deps{Clock: clock})
		var hosted []*authn.GatewayConn
		g.SetGateway(func(v *authn.GatewayConn) { hosted = append(hosted, v) })
		visit := func(host byte) {
			a, err := g.BeginHandshake(t.Context(), &net.TCPAddr{IP: net.IPv4(10, 0, 0, host)}, true /* verified */, authn.WeightTCP)
			require.NoError(t, err)
			require.NoError(t, a.Proceed(nil))
			conn, _ := net.Pipe()
			g.ServeGateway(a, conn, nil)
			clock.Sleep(5 * time.Millisecond)
		}
		open := func(i int) bool { return hosted[i].SetDeadline(time.Time{}) == nil }
		visit(2)
		visit(1)
		hosted[1].MarkAuthenticated()
		for range 1024 {
			visit(1)
		}
		require.Equal(t, []bool{true, true, false, true, true}, []bool{open(0), open(1), open(2), open(3), open(1025)},
			"the oldest unknown peer of the busiest host gives way")
		clock.Sleep(10 * time.Second)
		require.Equal(t, []bool{false, true, false}, []bool{open(0), open(1), open(1025)})
	})
}

func TestOnlyRejectionsBoundTheRateOfPlainGatewayConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewRealClock()
		g := authn.New(authn.Deps{Clock: clock})
		conn, _ := net.Pipe()
		for _, rejected := range []bool{false, true} {
			for range 2048 {
				v := g.AcceptPlain(conn)
				require.NotNil(t, v)
				if rejected {
					v.Report(io.EOF)
				}
				v.Close()
			}
		}
		require.Nil(t, g.AcceptPlain(conn))
		clock.Sleep(2 * time.Second)
		require.NotNil(t, g.AcceptPlain(conn))
	})
}
