package certs_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/transport/certs"
)

const testProtocol = "test/1"

var (
	testNow         = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	oneYearValidity = certs.Validity{IssuedAt: testNow, Lifetime: 365 * 24 * time.Hour}
	testWallClock   = func() time.Time { return testNow }
)

type testCA struct {
	issuer *certs.CA
	caPair certs.KeyPair
}

func newTestCA(tb testing.TB) testCA {
	tb.Helper()
	issuer, err := certs.NewCA("test", oneYearValidity)
	require.NoError(tb, err)
	ca, err := issuer.KeyPair()
	require.NoError(tb, err)
	return testCA{issuer, ca}
}

func (c testCA) nodeCredentials(tb testing.TB, id string) *certs.Credentials {
	tb.Helper()
	pair, err := c.issuer.IssueNode(id, []string{"127.0.0.1", "localhost"}, oneYearValidity)
	require.NoError(tb, err)
	return c.loadCredentials(tb, pair)
}

func (c testCA) clientCredentials(tb testing.TB, principal string) *certs.Credentials {
	tb.Helper()
	pair, err := c.issuer.IssueClient(principal, oneYearValidity)
	require.NoError(tb, err)
	return c.loadCredentials(tb, pair)
}

func (c testCA) loadCredentials(tb testing.TB, pair certs.KeyPair) *certs.Credentials {
	tb.Helper()
	credentials, err := certs.Load(c.caPair.Cert, pair, testWallClock)
	require.NoError(tb, err)
	return credentials
}

func runHandshake(tb testing.TB, server, client *tls.Config) (serverErr, clientErr error) {
	tb.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(tb, err)
	defer listener.Close()
	there, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(tb, err)
	here, err := listener.Accept()
	require.NoError(tb, err)
	defer here.Close()
	defer there.Close()
	done := make(chan error, 1)
	accepting := tls.Server(here, server)
	go func() {
		err := accepting.HandshakeContext(context.Background())
		done <- err
		here.Close()
	}()
	dialing := tls.Client(there, client)
	clientErr = dialing.HandshakeContext(context.Background())
	if clientErr != nil {
		there.Close()
	} else {
		_, _ = dialing.Read(make([]byte, 1)) // read the alert if the server rejects the client after the handshake
	}
	serverErr = <-done
	return serverErr, clientErr
}

func TestHandshake(t *testing.T) {
	home, elsewhere := newTestCA(t), newTestCA(t)
	n1, n2, alice := home.nodeCredentials(t, "n1"), home.nodeCredentials(t, "n2"), home.clientCredentials(t, "alice")
	mallory, malloryNode := elsewhere.clientCredentials(t, "mallory"), elsewhere.nodeCredentials(t, "n1")
	for _, c := range []struct {
		name           string
		server, client *certs.Credentials
		clientErr      error
	}{
		{name: "client at a node", server: n1, client: alice},
		{name: "node at a node", server: n1, client: n2},
		{name: "untrusted client", server: n1, client: mallory, clientErr: certs.ErrUnknownCA},
		{name: "strange node at a node", server: n1, client: malloryNode, clientErr: certs.ErrUnknownCA},
		{name: "client at a strange node", server: malloryNode, client: alice, clientErr: certs.ErrUnknownCA},
		{name: "client at a client", server: alice, client: n1, clientErr: certs.ErrWrongCertType},
	} {
		t.Run(c.name, func(t *testing.T) {
			serverErr, clientErr := runHandshake(t,
				c.server.ServerTLS(testProtocol, nil), c.client.ClientTLS(testProtocol))
			if c.clientErr != nil {
				require.ErrorIs(t, clientErr, c.clientErr)
				require.Error(t, serverErr)
				return
			}
			require.NoError(t, serverErr)
			require.NoError(t, clientErr)
		})
	}
}

func TestHandshake_UntrustedClient(t *testing.T) {
	home := newTestCA(t)
	// The attacker trusts this cluster's CA but has a certificate from a different CA.
	mallory := home.clientCredentials(t, "alice").ClientTLS(testProtocol)
	mallory.GetClientCertificate = newTestCA(t).clientCredentials(t, "mallory").ClientTLS(testProtocol).GetClientCertificate

	var rejected error
	serverErr, _ := runHandshake(t, home.nodeCredentials(t, "n1").ServerTLS(testProtocol, func(err error) { rejected = err }), mallory)
	require.ErrorIs(t, serverErr, certs.ErrUnknownCA)
	require.ErrorIs(t, rejected, certs.ErrUnknownCA)
	require.ErrorContains(t, rejected, "mallory")
}

func TestHandshake_Expired(t *testing.T) {
	home := newTestCA(t)
	n1 := home.nodeCredentials(t, "n1")
	pair, err := home.issuer.IssueClient("alice", certs.Validity{IssuedAt: testNow.Add(-48 * time.Hour), Lifetime: time.Hour})
	require.NoError(t, err)
	serverErr, _ := runHandshake(t, n1.ServerTLS(testProtocol, nil), home.loadCredentials(t, pair).ClientTLS(testProtocol))
	require.ErrorIs(t, serverErr, certs.ErrExpired)
	require.ErrorContains(t, serverErr, "alice")
}

func TestHandshake_NoCertificate(t *testing.T) {
	n1 := newTestCA(t).nodeCredentials(t, "n1")
	bare := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{testProtocol}, MinVersion: tls.VersionTLS13}
	serverErr, _ := runHandshake(t, n1.ServerTLS(testProtocol, nil), bare)
	require.Error(t, serverErr)
}

func TestHandshake_OldTLS(t *testing.T) {
	home := newTestCA(t)
	old := home.clientCredentials(t, "alice").ClientTLS(testProtocol)
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	serverErr, clientErr := runHandshake(t, home.nodeCredentials(t, "n1").ServerTLS(testProtocol, nil), old)
	require.Error(t, serverErr)
	require.Error(t, clientErr)
}

func TestIdentity(t *testing.T) {
	home := newTestCA(t)
	n1, alice := home.nodeCredentials(t, "n1"), home.clientCredentials(t, "alice")
	require.Equal(t, [2]string{"node/n1", "n1"}, [2]string{n1.Principal, n1.Node})
	require.Equal(t, [2]string{"alice", ""}, [2]string{alice.Principal, alice.Node})
	require.Equal(t, testNow.Add(oneYearValidity.Lifetime), alice.NotAfter)

	both := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	for _, c := range []struct {
		name, commonName string
		usage            []x509.ExtKeyUsage
		want             error
	}{
		{"a client that says it is a node", "node/n1", both[:1], certs.ErrWrongCertType},
		{"a node without an id", "node/", both, certs.ErrNoIdentity},
		{"nobody", "", both, certs.ErrNoIdentity},
		{"control characters", "al\nice", both, certs.ErrNoIdentity},
		{"broken UTF-8", "al\xffice", both, certs.ErrNoIdentity},
		{"too long", strings.Repeat("x", 100), both, certs.ErrNoIdentity},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, _, err := certs.DefaultIdentity(&x509.Certificate{Subject: pkix.Name{CommonName: c.commonName}, ExtKeyUsage: c.usage})
			require.ErrorIs(t, err, c.want)
		})
	}
}

func TestIssue_BadNames(t *testing.T) {
	home := newTestCA(t)
	for _, name := range []string{"", "node/n2", "a\x00b", strings.Repeat("x", certs.MaxNameLength+1)} {
		_, err := home.issuer.IssueClient(name, oneYearValidity)
		require.ErrorIs(t, err, certs.ErrInvalidName, "%q", name)
	}
	_, err := home.issuer.IssueNode("", nil, oneYearValidity)
	require.ErrorIs(t, err, certs.ErrInvalidName)
	_, err = certs.NewCA("", oneYearValidity)
	require.ErrorIs(t, err, certs.ErrInvalidName)
	_, err = home.issuer.IssueClient("alice", certs.Validity{IssuedAt: testNow})
	require.Error(t, err)
	_, err = home.issuer.IssueNode(strings.Repeat("x", certs.MaxNameLength), nil, oneYearValidity)
	require.NoError(t, err)
}

func TestLoad(t *testing.T) {
	home, elsewhere := newTestCA(t), newTestCA(t)
	alice, err := home.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(t, err)
	other, err := elsewhere.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(t, err)
	for _, c := range []struct {
		name string
		ca   []byte
		pair certs.KeyPair
		want error
	}{
		{"no CA", nil, alice, certs.ErrInvalidPEM},
		{"key for certificate", alice.Key, alice, certs.ErrInvalidPEM},
		{"garbage in the block", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("x")}), alice, certs.ErrInvalidPEM},
		{"no pair", home.caPair.Cert, certs.KeyPair{}, certs.ErrInvalidPEM},
		{"key of another", home.caPair.Cert, certs.KeyPair{Cert: alice.Cert, Key: other.Key}, certs.ErrKeyMismatch},
		{"pair of another cluster", home.caPair.Cert, other, certs.ErrUnknownCA},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := certs.Load(c.ca, c.pair, testWallClock)
			require.ErrorIs(t, err, c.want)
		})
	}
	first, err := certs.Load(home.caPair.Cert, alice, testWallClock)
	require.NoError(t, err)
	again, err := certs.Load(home.caPair.Cert, alice, testWallClock)
	require.NoError(t, err)
	require.Equal(t, first.StatelessResetKey(), again.StatelessResetKey())
	require.NotEqual(t, first.StatelessResetKey(), home.clientCredentials(t, "alice").StatelessResetKey())
}

func TestLoadCA(t *testing.T) {
	home := newTestCA(t)
	again, err := certs.LoadCA(home.caPair)
	require.NoError(t, err)
	pair, err := again.IssueClient("bob", certs.Validity{IssuedAt: testNow, Lifetime: 100 * oneYearValidity.Lifetime})
	require.NoError(t, err)
	require.Equal(t, testNow.Add(oneYearValidity.Lifetime), home.loadCredentials(t, pair).NotAfter, "never beyond the CA's own")

	alice, err := home.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(t, err)
	_, err = certs.LoadCA(certs.KeyPair{Cert: home.caPair.Cert, Key: newTestCA(t).caPair.Key})
	require.ErrorIs(t, err, certs.ErrKeyMismatch)
	for name, pair := range map[string]certs.KeyPair{
		"nothing":         {},
		"a client's":      alice,
		"no key":          {Cert: home.caPair.Cert},
		"garbage for key": {Cert: home.caPair.Cert, Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("x")})},
	} {
		_, err := certs.LoadCA(pair)
		require.ErrorIs(t, err, certs.ErrInvalidPEM, name)
	}
}

// BenchmarkHandshake justifies the choice of P-256 keys: see the package documentation.
func BenchmarkHandshake(b *testing.B) {
	for _, c := range []struct {
		name string
		make func() crypto.Signer
	}{
		{"p256", func() crypto.Signer { k, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader); return k }},
		{"ed25519", func() crypto.Signer { _, k, _ := ed25519.GenerateKey(rand.Reader); return k }},
	} {
		b.Run(c.name, func(b *testing.B) {
			ca, root := c.make(), &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, NotAfter: testNow}
			rootDER, err := x509.CreateCertificate(rand.Reader, root, root, ca.Public(), ca)
			require.NoError(b, err)
			parsed, err := x509.ParseCertificate(rootDER)
			require.NoError(b, err)
			pool := x509.NewCertPool()
			pool.AddCert(parsed)
			key, leaf := c.make(), &x509.Certificate{SerialNumber: big.NewInt(2), DNSNames: []string{"x"}, NotAfter: testNow}
			der, err := x509.CreateCertificate(rand.Reader, leaf, parsed, key.Public(), ca)
			require.NoError(b, err)
			cfg := &tls.Config{
				Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
				RootCAs:      pool, ClientCAs: pool, ServerName: "x", ClientAuth: tls.RequireAndVerifyClientCert,
				MinVersion: tls.VersionTLS13, Time: func() time.Time { return testNow.Add(-time.Hour) }, SessionTicketsDisabled: true,
			}
			for b.Loop() {
				if serverErr, clientErr := runHandshake(b, cfg, cfg); serverErr != nil || clientErr != nil {
					b.Fatal(serverErr, clientErr)
				}
			}
		})
	}
}
