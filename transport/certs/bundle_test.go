package certs_test

import (
	"bytes"
	"encoding/pem"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/transport/certs"
)

func TestParseBundle(t *testing.T) {
	first, second := newTestCA(t), newTestCA(t)
	alice, err := first.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(t, err)
	a, b := string(first.caPair.Cert), string(second.caPair.Cert)
	for _, c := range []struct {
		name, text string
		want       int
	}{
		{"one", a, 1},
		{"two", a + b, 2},
		{"one twice", a + b + a, 2},
		{"comments and empty lines", "# old\n\n" + a + "  \n# new\n" + b + "\n", 2},
		{"lines as on Windows", strings.ReplaceAll(a+b, "\n", "\r\n"), 2},
		{"text", "Bag Attributes\n    friendlyName: Z\xfcrich\n" + a + "---\nsubject=CN=b\n" + b + "DONE", 2},
		{"byte order marks", "\ufeff" + a + "\ufeff" + b, 2},
		{"one commented out", a + "# " + strings.ReplaceAll(b, "\n", "\n# "), 1},
		{"no end of line", strings.TrimSpace(a + b), 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			all, err := certs.ParseBundle([]byte(c.text))
			require.NoError(t, err)
			require.Len(t, all, c.want)
			again, err := certs.ParseBundle(certs.EncodeBundle(all))
			require.NoError(t, err)
			require.Equal(t, all, again)
		})
	}
	lines := strings.Count(a, "\n")
	for _, c := range []struct{ name, text, wantErr string }{
		{"nothing", "", "no CERTIFICATE block"},
		{"only a comment", "# ca\n", "no CERTIFICATE block"},
		{"only text", "junk\n", "no CERTIFICATE block"},
		{"second half of a block", a + b[len(b)/2:], "is part of an incomplete, damaged or indented block"},
		{"indented block", a + "  " + b, "line N is part of an incomplete"},
		{"a block without its markers", a + b[strings.Index(b, "\n")+1:strings.Index(b, "-----END")], "line N is part of an incomplete"},
		{"UTF-16", "\xff\xfe-\x00-\x00", "UTF-16"},
		{"first half of a block", a + b[:len(b)/2], "the block at line N is incomplete or damaged"},
		{"a block without its end", strings.Replace(a, "-----END CERTIFICATE-----\n", "", 1) + b, "the block at line 1 is incomplete or damaged"},
		{"changed byte", strings.Replace(a, "\nMII", "\nMI!", 1), "line 1 is incomplete or damaged"},
		{"certificate of a client", "# x\n" + a + string(alice.Cert), `line M is a certificate for "alice", which is not a CA`},
		{"private key", a + string(alice.Key), "is a private key"},
		{"something else", a + string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: []byte("x")})), `is a "X509 CRL"`},
		{"no certificate in the block", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("x")})), "line 1 is damaged"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := certs.ParseBundle([]byte(c.text))
			require.ErrorIs(t, err, certs.ErrInvalidPEM)
			require.ErrorContains(t, err,
				strings.NewReplacer("line N", "line "+strconv.Itoa(lines+1), "line M", "line "+strconv.Itoa(lines+2)).Replace(c.wantErr))
		})
	}
}

func TestParseBundleRejectsEveryTruncatedBlock(t *testing.T) {
	a, b := newTestCA(t).caPair.Cert, bytes.TrimSpace(newTestCA(t).caPair.Cert)
	for n := 1; n < len(b); n++ {
		_, err := certs.ParseBundle(slices.Concat(a, b[:n]))
		require.ErrorIs(t, err, certs.ErrInvalidPEM, "%s", b[:n])
	}
}

func TestKeyPairsUseTheSamePEMSyntax(t *testing.T) {
	home := newTestCA(t)
	alice, err := home.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(t, err)
	load := func(cert, key []byte) []error {
		pair := certs.KeyPair{Cert: cert, Key: key}
		_, loadErr := certs.Load(home.caPair.Cert, pair, testWallClock)
		_, pairErr := certs.ParseTLSKeyPair(pair)
		_, certErr := certs.ParseCertificate(cert)
		return []error{loadErr, pairErr, certErr}
	}
	bom := []byte("\ufeff")
	require.NoError(t, errors.Join(load(slices.Concat(bom, alice.Cert), slices.Concat(bom, alice.Key))...))
	both := slices.Concat([]byte("Bag Attributes\n"), alice.Key, []byte("subject=CN=alice\n"), alice.Cert)
	require.NoError(t, errors.Join(load(both, both)...))
	for _, err := range load(slices.Concat(alice.Cert, home.caPair.Cert[:200]), alice.Key) {
		require.ErrorContains(t, err, "incomplete or damaged")
	}
}

// FuzzParseBundle checks that accepted bundles round-trip and that no block is silently skipped.
func FuzzParseBundle(f *testing.F) {
	first, second := newTestCA(f), newTestCA(f)
	both := slices.Concat(first.caPair.Cert, second.caPair.Cert)
	for _, seed := range [][]byte{
		nil, first.caPair.Cert, both, both[:len(both)-10], both[10:], append([]byte("# x\n"), both...), first.caPair.Key,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		all, err := certs.ParseBundle(text)
		if err != nil {
			require.ErrorIs(t, err, certs.ErrInvalidPEM)
			return
		}
		require.NotEmpty(t, all)
		blocks := 0
		for _, line := range bytes.Split(text, []byte("\n")) {
			if bytes.HasPrefix(bytes.TrimPrefix(line, []byte("\ufeff")), []byte("-----BEGIN")) {
				blocks++
			}
		}
		require.GreaterOrEqual(t, blocks, len(all))
		again, err := certs.ParseBundle(certs.EncodeBundle(all))
		require.NoError(t, err)
		require.Equal(t, all, again)
	})
}

// FuzzLoad checks that Load never panics and only accepts key pairs issued by a trusted CA.
func FuzzLoad(f *testing.F) {
	home := newTestCA(f)
	alice, err := home.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(f, err)
	f.Add(home.caPair.Cert, alice.Cert, alice.Key)
	f.Add(home.caPair.Cert, alice.Key, alice.Cert)
	f.Fuzz(func(t *testing.T, ca, cert, key []byte) {
		own, err := certs.Load(ca, certs.KeyPair{Cert: cert, Key: key}, testWallClock)
		if err != nil {
			return
		}
		require.NotEmpty(t, own.IssuerID)
		require.NotEmpty(t, own.CAs())
		require.NotEmpty(t, own.Principal)
	})
}

// Peers with certificates from different CAs can connect if both CAs are in their bundles.
func TestHandshake_TwoCAs(t *testing.T) {
	old, fresh := newTestCA(t), newTestCA(t)
	both := slices.Concat(old.caPair.Cert, fresh.caPair.Cert)
	load := func(ca []byte, signer testCA, client bool) *certs.Credentials {
		issue := func() (certs.KeyPair, error) { return signer.issuer.IssueNode("n1", nil, oneYearValidity) }
		if client {
			issue = func() (certs.KeyPair, error) { return signer.issuer.IssueClient("alice", oneYearValidity) }
		}
		pair, err := issue()
		require.NoError(t, err)
		own, err := certs.Load(ca, pair, testWallClock)
		require.NoError(t, err)
		return own
	}
	for _, c := range []struct {
		name         string
		node, client *certs.Credentials
		// rejects identifies the rejecting side. The error must also list both CAs.
		rejects string
	}{
		{"client is new", load(both, old, false), load(both, fresh, true), ""},
		{"node is new", load(both, fresh, false), load(both, old, true), ""},
		{"node is new, and the client does not trust it", load(both, fresh, false), load(old.caPair.Cert, old, true), "this client trusts only"},
		{"client is new, and the node does not trust it", load(old.caPair.Cert, old, false), load(both, fresh, true), "node n1 trusts only"},
	} {
		t.Run(c.name, func(t *testing.T) {
			serverErr, clientErr := runHandshake(t, c.node.ServerTLS(testProtocol, nil), c.client.ClientTLS(testProtocol))
			err := clientErr
			if err == nil {
				err = serverErr
			}
			if c.rejects == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, certs.ErrUnknownCA)
			require.ErrorContains(t, err, c.rejects)
			require.ErrorContains(t, err, certs.CAID(old.issuer.Certificate()))
			require.ErrorContains(t, err, certs.CAID(fresh.issuer.Certificate()))
		})
	}
	own := load(both, old, true)
	require.Equal(t, certs.CAID(old.issuer.Certificate()), own.IssuerID)
	require.Len(t, own.CAs(), 2)
}

// An expiring CA invalidates every certificate it issued, including those of other processes.
func TestCAExpiryWarning(t *testing.T) {
	home := newTestCA(t)
	former, err := certs.NewCA("test", certs.Validity{IssuedAt: testNow, Lifetime: 10 * 24 * time.Hour})
	require.NoError(t, err)
	other, err := former.KeyPair()
	require.NoError(t, err)
	pair, err := home.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(t, err)
	today := testNow
	own, err := certs.Load(slices.Concat(home.caPair.Cert, other.Cert), pair, func() time.Time { return today })
	require.NoError(t, err)
	require.Empty(t, own.ExpiryWarnings(9*24*time.Hour))
	name := certs.CAID(former.Certificate())
	for _, expired := range []bool{false, true} {
		warnings := own.ExpiryWarnings(30 * 24 * time.Hour)
		require.Len(t, warnings, 1)
		require.Equal(t, expired, warnings[0].Expired)
		require.Contains(t, warnings[0].Text, name)
		today = testNow.Add(11 * 24 * time.Hour)
	}
}

func TestLoadErrorNamesTheInvalidFile(t *testing.T) {
	home, elsewhere := newTestCA(t), newTestCA(t)
	issue := func(signer testCA) certs.KeyPair {
		pair, err := signer.issuer.IssueClient("alice", oneYearValidity)
		require.NoError(t, err)
		pair.CertFile, pair.KeyFile, pair.CAFile = "a.pem", "a-key.pem", "ca.pem"
		return pair
	}
	good := issue(home)
	for _, c := range []struct {
		name, wantErr string
		ca            []byte
		change        func(*certs.KeyPair)
		want          error
	}{
		{"CAs", "ca.pem: ", []byte("x"), func(*certs.KeyPair) {}, certs.ErrInvalidPEM},
		{"certificate", "a.pem: ", home.caPair.Cert, func(p *certs.KeyPair) { p.Cert = nil }, certs.ErrInvalidPEM},
		{"key", "a-key.pem: ", home.caPair.Cert, func(p *certs.KeyPair) { p.Key = nil }, certs.ErrInvalidPEM},
		{
			"key of another certificate", "a-key.pem is not the key for a.pem, certificate for \"alice\"",
			home.caPair.Cert, func(p *certs.KeyPair) { p.Key = issue(home).Key }, certs.ErrKeyMismatch,
		},
		{
			"another CA", "ca.pem contains only \"test authority\"",
			home.caPair.Cert, func(p *certs.KeyPair) { *p = issue(elsewhere) }, certs.ErrUnknownCA,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			pair := good
			c.change(&pair)
			_, err := certs.Load(c.ca, pair, testWallClock)
			require.ErrorIs(t, err, c.want)
			require.ErrorContains(t, err, c.wantErr)
		})
	}
}

// A badly wrong clock looks like an expired certificate, so the errors on both sides include the clock's time.
func TestExpiryErrorIncludesClockTime(t *testing.T) {
	home := newTestCA(t)
	pair, err := home.issuer.IssueClient("alice", oneYearValidity)
	require.NoError(t, err)
	for name, off := range map[string]time.Duration{"fast": 2 * oneYearValidity.Lifetime, "slow": -oneYearValidity.Lifetime} {
		t.Run(name, func(t *testing.T) {
			wrong := func() time.Time { return testNow.Add(off) }
			wantErr := "is " + wrong().Format(time.RFC3339)
			client, err := certs.Load(home.caPair.Cert, pair, wrong)
			require.NoError(t, err)
			require.ErrorIs(t, client.Validate(), certs.ErrExpired)
			_, err = runHandshake(t, home.nodeCredentials(t, "n1").ServerTLS(testProtocol, nil), client.ClientTLS(testProtocol))
			require.ErrorIs(t, err, certs.ErrExpired)
			require.ErrorContains(t, err, `"node/n1"`)
			require.ErrorContains(t, err, "the current time "+wantErr)

			node, err := home.issuer.IssueNode("n1", nil, oneYearValidity)
			require.NoError(t, err)
			server, err := certs.Load(home.caPair.Cert, node, wrong)
			require.NoError(t, err)
			serverErr, _ := runHandshake(t, server.ServerTLS(testProtocol, nil), home.clientCredentials(t, "alice").ClientTLS(testProtocol))
			require.ErrorIs(t, serverErr, certs.ErrExpired)
			require.ErrorContains(t, serverErr, "the time on node n1 "+wantErr)
		})
	}
	require.NoError(t, home.clientCredentials(t, "alice").Validate())
}
