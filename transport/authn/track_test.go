package authn_test

import (
	"crypto/x509"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
)

func TestGatewayConnsCloseWhenTheirCAIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		removed, kept := certstest.New(t), certstest.New(t)
		creds := kept.WithTrustedCA(removed).NodeCredentials(t, "n1")
		auth := authn.New(authn.Deps{Credentials: func() *certs.Credentials { return creds }})
		connect := func(ca certstest.CA) *authn.GatewayConn {
			raw, _ := net.Pipe()
			incoming, err := auth.BeginHandshake(t.Context(), raw.RemoteAddr(), true /* verified */, authn.WeightTCP)
			require.NoError(t, err)
			conn := auth.AcceptTLS(incoming, raw, []*x509.Certificate{ca.ClientCredentials(t, "app").ClientTLS("h2").Certificates[0].Leaf})
			t.Cleanup(func() { conn.Close() })
			_, err = conn.CertificatePeer()
			require.NoError(t, err)
			conn.MarkAuthenticated()
			return conn
		}
		closed, open := connect(removed), connect(kept)
		creds = kept.NodeCredentials(t, "n1")
		auth.DistrustedConns()
		synctest.Wait()
		require.Error(t, closed.SetDeadline(time.Time{}))
		require.NoError(t, open.SetDeadline(time.Time{}))
	})
}
