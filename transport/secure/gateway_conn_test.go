package secure_test

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/secure"
)

func TestUnknownGatewayConnsAreFewAndBrief(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewRealClock()
		g := secure.New(secure.Deps{Clock: clock})
		var hosted []*secure.GatewayConn
		g.SetGateway(func(v *secure.GatewayConn) { hosted = append(hosted, v) })
		visit := func(host byte) {
			a, err := g.BeginHandshake(t.Context(), &net.TCPAddr{IP: net.IPv4(10, 0, 0, host)}, true /* verified */, secure.WeightTCP)
			require.NoError(t, err)
			require.NoError(t, a.Proceed(nil))
			conn, _ := net.Pipe()
			g.ServeGateway(a, conn, nil)
			clock.Sleep(5 * time.Millisecond)
		}
		for range 513 {
			visit(1)
		}
		require.Len(t, hosted, 512)
		hosted[0].MarkAuthenticated()
		visit(1)
		visit(2)
		require.Len(t, hosted, 514)
		clock.Sleep(10 * time.Second)
		require.NoError(t, hosted[0].SetDeadline(time.Time{}))
		require.ErrorIs(t, hosted[1].SetDeadline(time.Time{}), io.ErrClosedPipe)
	})
}

func TestOnlyRefusalsBoundTheRateOfPlainGatewayConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewRealClock()
		g := secure.New(secure.Deps{Clock: clock})
		conn, _ := net.Pipe()
		for _, refused := range []bool{false, true} {
			for range 2048 {
				v := g.AcceptPlain(conn)
				require.NotNil(t, v)
				if refused {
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
