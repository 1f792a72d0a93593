package tcp

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// offeredKeyExchanges returns the key exchanges in the ClientHello of a client with the given preferences.
func offeredKeyExchanges(t *testing.T, preferences []tls.CurveID) (offered []tls.CurveID) {
	t.Helper()
	clientSide, serverSide := net.Pipe()
	done := make(chan error)
	go func() {
		done <- tls.Server(serverSide, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			offered = hello.SupportedCurves
			return nil, errors.Join(net.ErrClosed, serverSide.Close())
		}}).Handshake()
	}()
	require.Error(t, tls.Client(clientSide, &tls.Config{ServerName: "n1", CurvePreferences: preferences}).Handshake())
	require.ErrorIs(t, <-done, net.ErrClosed)
	return offered
}

func TestClientOffersGoDefaultKeyExchanges(t *testing.T) {
	for _, godebug := range []string{"", "tlsmlkem=0", "http2client=0,tlssecpmlkem=0"} {
		t.Setenv("GODEBUG", godebug)
		require.Equal(t, offeredKeyExchanges(t, nil), offeredKeyExchanges(t, clientKeyExchanges()), "GODEBUG=%s", godebug)
	}
}
