package quictcp_test

import (
	"context"
	"crypto/tls"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
)

// The error identifies the missing CA, regardless of which side rejects the connection.
func TestDial_DuringCARotation(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		old, fresh := certstest.New(t), certstest.New(t)
		all := fresh.WithTrustedCA(old)
		for _, c := range []struct {
			name         string
			node, client *certs.Credentials
			wantErr      string
		}{
			{"the node lacks the new CA", old.NodeCredentials(t, "n1"), all.ClientCredentials(t, "alice"), "node n1 trusts only"},
			{"the client lacks the new CA", all.NodeCredentials(t, "n1"), old.ClientCredentials(t, "alice"), "this client trusts only"},
			{
				"the node has dropped the old CA", fresh.NodeCredentials(t, "n1"), old.WithTrustedCA(fresh).ClientCredentials(t, "alice"),
				"node n1 trusts only",
			},
		} {
			t.Run(c.name, func(t *testing.T) {
				listener := listen(t, newTestPeer(t, via, c.node), "127.0.0.1:0")
				_, err := newTestPeer(t, via, c.client).Dial(testContext(t), listener.Addr())
				require.ErrorIs(t, err, transport.ErrRejected)
				require.ErrorIs(t, err, certs.ErrUnknownCA)
				require.ErrorContains(t, err, "rejected: "+listener.Addr()+": "+certs.ErrUnknownCA.Error()+": ", "it says nothing of TLS")
				require.ErrorContains(t, err, c.wantErr)
				require.ErrorContains(t, err, certs.CAID(old.Certificate()))
				require.ErrorContains(t, err, certs.CAID(fresh.Certificate()))
			})
		}
	})
}

func TestDistrustedAndOutdatedConnsDuringCARotation(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		old, fresh := certstest.New(t), certstest.New(t)
		node := newTestPeer(t, via, old.WithTrustedCA(fresh).NodeCredentials(t, "n1"))
		client := newTestPeer(t, via, old.WithTrustedCA(fresh).ClientCredentials(t, "alice"))
		listener := listen(t, node, "127.0.0.1:0")
		connect := func() transport.Conn {
			conn, err := client.Dial(testContext(t), listener.Addr())
			require.NoError(t, err)
			_, err = listener.Accept(testContext(t))
			require.NoError(t, err)
			return conn
		}
		oldID, freshID := certs.CAID(old.Certificate()), certs.CAID(fresh.Certificate())
		first := connect()
		require.Equal(t, map[string]int{oldID: 1}, node.ClientCountsByCA())
		require.Empty(t, slices.Concat(node.DistrustedConns(), client.DistrustedConns(), node.OutdatedConns(), client.OutdatedConns()))

		node.creds.Store(old.WithTrustedCA(fresh).NodeCredentials(t, "n1"))
		client.creds.Store(fresh.WithTrustedCA(old).ClientCredentials(t, "alice"))
		require.Equal(t, []transport.Conn{first}, client.OutdatedConns())
		require.Empty(t, slices.Concat(node.DistrustedConns(), client.DistrustedConns()))
		connect()
		require.Equal(t, map[string]int{oldID: 1, freshID: 1}, node.ClientCountsByCA())

		node.creds.Store(fresh.NodeCredentials(t, "n1"))
		require.Empty(t, node.OutdatedConns(), "it did not dial")
		distrusted := node.DistrustedConns()
		require.Len(t, distrusted, 1)
		require.NoError(t, distrusted[0].Close("of a former CA"))
		select {
		case <-first.Context().Done():
			require.ErrorContains(t, context.Cause(first.Context()), "of a former CA")
		case <-testContext(t).Done():
			t.Fatal("not closed")
		}
		require.Eventually(t, func() bool { return len(node.ClientCountsByCA()) == 1 }, testTimeout, time.Millisecond)
		client.creds.Store(fresh.ClientCredentials(t, "alice"))
		require.Len(t, client.DistrustedConns(), 1, "the node had a certificate of the old CA when the second connection began")
	})
}

func TestGatewayConnsCloseWhenCAIsDistrusted(t *testing.T) {
	old := certstest.New(t)
	node, gatewayConns := newTestPeer(t, transport.TCP, old.NodeCredentials(t, "n1")), make(chan *authn.GatewayConn, 1)
	node.SetGatewayHandler(func(v *authn.GatewayConn) { gatewayConns <- v })
	conn, err := tls.Dial("tcp", listen(t, node, "127.0.0.1:0").Addr(), old.ClientCredentials(t, "alice").ClientTLS("h2"))
	require.NoError(t, err)
	context.AfterFunc(testContext(t), func() { _ = conn.Close() })
	(<-gatewayConns).MarkAuthenticated()
	require.Equal(t, map[string]int{certs.CAID(old.Certificate()): 1}, node.ClientCountsByCA())

	node.creds.Store(certstest.New(t).NodeCredentials(t, "n1"))
	require.Empty(t, node.DistrustedConns())
	_, err = conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	require.Empty(t, node.ClientCountsByCA())
}

func TestClientCountsExcludeNodes(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		ca := certstest.New(t)
		node := newTestPeer(t, via, ca.NodeCredentials(t, "n1"))
		listener := listen(t, node, "127.0.0.1:0")
		for _, dialer := range []*certs.Credentials{ca.NodeCredentials(t, "n2"), ca.ClientCredentials(t, "alice")} {
			_, err := newTestPeer(t, via, dialer).Dial(testContext(t), listener.Addr())
			require.NoError(t, err)
			_, err = listener.Accept(testContext(t))
			require.NoError(t, err)
		}
		require.Equal(t, map[string]int{certs.CAID(ca.Certificate()): 1}, node.ClientCountsByCA())
	})
}

// The server logs expiring client certificates, because operators rarely see client-side logs.
func TestExpiringCertificatesAreLogged(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		a, err := certs.NewCA("test", certstest.ValidFor(365*24*time.Hour))
		require.NoError(t, err)
		pair, err := a.KeyPair()
		require.NoError(t, err)
		long := certstest.CA{CA: a, Bundle: pair.Cert}
		node := newTestPeer(t, via, long.NodeCredentials(t, "n1"))
		listener := listen(t, node, "127.0.0.1:0")
		for principal, days := range map[string]time.Duration{"alice": 29, "bob": 31} {
			pair, err := a.IssueClient(principal, certstest.ValidFor(days*24*time.Hour))
			require.NoError(t, err)
			for range 2 {
				_, err := newTestPeer(t, via, long.LoadCredentials(t, pair)).Dial(testContext(t), listener.Addr())
				require.NoError(t, err)
			}
		}
		require.Equal(t, 1, strings.Count(node.log.String(), "peer=alice"), node.log.String())
		require.NotContains(t, node.log.String(), "peer=bob")
	})
}

// The log lists the clients that still depend on a former CA.
func TestCertificatesFromFormerCAAreLogged(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		old, fresh := certstest.New(t), certstest.New(t)
		node := newTestPeer(t, via, old.WithTrustedCA(fresh).NodeCredentials(t, "n1"))
		listener := listen(t, node, "127.0.0.1:0")
		dial := func(creds *certs.Credentials) {
			_, err := newTestPeer(t, via, creds).Dial(testContext(t), listener.Addr())
			require.NoError(t, err)
		}
		dial(old.WithTrustedCA(fresh).ClientCredentials(t, "alice"))
		require.NotContains(t, node.log.String(), "former", "the node has such a certificate itself")
		node.creds.Store(certstest.CA{CA: fresh.CA, Bundle: slices.Concat(old.Bundle, fresh.Bundle)}.NodeCredentials(t, "n1"))
		for range 2 {
			dial(old.WithTrustedCA(fresh).ClientCredentials(t, "alice"))
		}
		dial(old.WithTrustedCA(fresh).ClientCredentials(t, "bob"))
		dial(fresh.ClientCredentials(t, "carol"))
		require.Equal(t, 2, strings.Count(node.log.String(), "former CA; "))
		require.NotRegexp(t, "former CA.*carol", node.log.String())
	})
}

// Each side enforces expiry independently, even if its wall clock jumps.
func TestConnectionsCloseWhenCertificatesExpire(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		for _, enforcerDials := range []bool{false, true} {
			ca, wall := certstest.New(t), clockwork.NewFakeClock()
			pair, err := ca.IssueNode("n1", nil, certstest.ValidFor(time.Hour))
			require.NoError(t, err)
			creds, err := certs.Load(ca.Bundle, pair, wall.Now)
			require.NoError(t, err)
			enforcer := newTestPeer(t, via, creds)
			server, dialer := enforcer, newTestPeer(t, via, ca.NodeCredentials(t, "n2"))
			if enforcerDials {
				server, dialer = dialer, server
			}
			conn, err := dialer.Dial(testContext(t), listen(t, server, "127.0.0.1:0").Addr())
			require.NoError(t, err)
			require.Equal(t, creds.NotAfter, conn.Peer().ExpiresAt)

			wall.Advance(2 * time.Hour)
			require.Eventually(t, func() bool {
				enforcer.clock.Advance(time.Second)
				return conn.Context().Err() != nil
			}, testTimeout, time.Millisecond)
			require.ErrorContains(t, context.Cause(conn.Context()), "certificate expired: node/n2")
		}
	})
}
