package certs_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport/certs"
)

const (
	lockstepProtocol  = "lockstep/1"
	serverNamePattern = "dns:locks.example.com"
	allNodesPattern   = "dns:*.locks.example.com"
)

var testNamingRules = certs.NamingRules{
	NodePatterns:   []certs.NamePattern{allNodesPattern, "spiffe://example.com/locks/*", "spiffe://example.com/sa/locks"},
	ClientPatterns: []certs.NamePattern{"spiffe://example.com/shop/*", "dns:*.shop.example.com", "cn:*"},
	ServerName:     "locks.example.com",
}

// testCert is a key and its certificate chain. The zero value issues self-signed certificates.
type testCert struct {
	key   *ecdsa.PrivateKey
	chain []*x509.Certificate
}

type certOption = func(*x509.Certificate)

func asCA(c *x509.Certificate) {
	c.IsCA, c.BasicConstraintsValid = true, true
	c.KeyUsage, c.ExtKeyUsage = x509.KeyUsageCertSign, nil
}

func withExtKeyUsage(usage x509.ExtKeyUsage) certOption {
	return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
}

func expiringIn(d time.Duration) certOption {
	return func(c *x509.Certificate) { c.NotAfter = testNow.Add(d) }
}

// issue returns a certificate for both server and client authentication. names is a space-separated
// list in NamePattern syntax.
func (c testCert) issue(t *testing.T, names string, changes ...certOption) testCert {
	t.Helper()
	template := &x509.Certificate{
		NotBefore: testNow.Add(-time.Minute), NotAfter: testNow.Add(24 * time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for name := range strings.FieldsSeq(names) {
		switch field, value, _ := strings.Cut(name, ":"); field {
		case "cn":
			attribute := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: value}
			template.Subject.ExtraNames = append(template.Subject.ExtraNames, attribute)
		case "dns":
			template.DNSNames = append(template.DNSNames, value)
		default:
			uri, err := url.Parse(name)
			require.NoError(t, err)
			template.URIs = append(template.URIs, uri)
		}
	}
	for _, apply := range changes {
		apply(template)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	if c.key == nil {
		return testCert{key, []*x509.Certificate{signCert(t, template, template, key, key)}}
	}
	return testCert{key, append([]*x509.Certificate{signCert(t, template, c.chain[0], key, c.key)}, c.chain...)}
}

func signCert(t *testing.T, template, issuer *x509.Certificate, key, issuerKey *ecdsa.PrivateKey) *x509.Certificate {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), issuerKey)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return cert
}

// withNodeClaim appends a node claim, which anyone with the key can create.
func (c testCert) withNodeClaim(t *testing.T, node string) testCert {
	t.Helper()
	claim := &x509.Certificate{Subject: pkix.Name{CommonName: "node/" + node}}
	return testCert{c.key, append(slices.Clone(c.chain), signCert(t, claim, claim, c.key, c.key))}
}

func (c testCert) bundle() []byte { return certs.EncodeBundle(c.chain[:1]) }

func (c testCert) keyPair(t *testing.T) certs.KeyPair {
	t.Helper()
	der, err := x509.MarshalECPrivateKey(c.key)
	require.NoError(t, err)
	return certs.KeyPair{Cert: certs.EncodeBundle(c.chain), Key: pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})}
}

func (c testCert) loadAsNode(t *testing.T, trusted testCert, node string) *certs.Credentials {
	t.Helper()
	own, err := certs.LoadNode(trusted.bundle(), c.keyPair(t), testWallClock, testNamingRules, node)
	require.NoError(t, err)
	require.NoError(t, own.Validate())
	return own
}

// insecureTLSConfig returns a client or server configuration that presents the chain without validating
// it.
func (c testCert) insecureTLSConfig() *tls.Config {
	own := tls.Certificate{PrivateKey: c.key}
	for _, cert := range c.chain {
		own.Certificate = append(own.Certificate, cert.Raw)
	}
	return &tls.Config{Certificates: []tls.Certificate{own}, InsecureSkipVerify: true, NextProtos: []string{lockstepProtocol}}
}

func newExternalCA(t *testing.T) (root, issuing, shared testCert) {
	t.Helper()
	root = testCert{}.issue(t, "cn:Root", asCA)
	issuing = root.issue(t, "cn:Issuing", asCA)
	return root, issuing, issuing.issue(t, "cn:lockstep "+serverNamePattern+" "+allNodesPattern)
}

func TestNamingFindsPrincipalsAndNodes(t *testing.T) {
	root, issuing, shared := newExternalCA(t)
	n1, long := shared.loadAsNode(t, root, "n1"), "spiffe://example.com/shop/"+strings.Repeat("x", 200)
	for want, peer := range map[string]testCert{
		"alice":                issuing.issue(t, "cn:alice dns:alice.example.com"),
		"deep":                 issuing.issue(t, "cn:Lower", asCA).issue(t, "cn:deep"),
		"web.shop.example.com": issuing.issue(t, "cn:alice dns:example.com dns:WEB.shop.example.com"),
		long:                   issuing.issue(t, "cn:alice "+long),
		"node/n2":              shared.withNodeClaim(t, "n2"),
		"node/n3":              issuing.issue(t, serverNamePattern+" cn:operator dns:n3.locks.example.com"),
		"node/n4":              issuing.issue(t, serverNamePattern+" dns:n3.locks.example.com dns:n4.locks.example.com").withNodeClaim(t, "n4"),
		"node/n5":              issuing.issue(t, serverNamePattern+" spiffe://example.com/locks/n5"),
		"node/n6":              issuing.issue(t, serverNamePattern+" spiffe://example.com/sa/locks").withNodeClaim(t, "n6"),
	} {
		err, _ := runHandshake(t, n1.ServerTLS(lockstepProtocol, nil), peer.insecureTLSConfig())
		require.NoError(t, err, want)
		principal, node, err := n1.Identify(peer.chain)
		require.NoError(t, err)
		assert.Equal(t, want, principal)
		assert.Equal(t, strings.HasPrefix(want, "node/"), node != "")
	}
}

func TestUnrelatedCertificatesAreNotNodes(t *testing.T) {
	root, issuing, shared := newExternalCA(t)
	n1, mallory := shared.loadAsNode(t, root, "n1"), issuing.issue(t, "cn:mallory")
	with := func(names string) testCert { return issuing.issue(t, serverNamePattern+" "+names) }
	from := func(issuer testCert) testCert { return issuer.issue(t, serverNamePattern+" "+allNodesPattern) }
	limited := func(limit certOption) testCert { return root.issue(t, "cn:Limited", asCA, limit) }
	forShop := limited(func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"shop.example.com"} })
	last := limited(func(c *x509.Certificate) { c.MaxPathLenZero = true })
	forged := from(testCert{}.issue(t, "cn:Issuing", asCA))
	for name, c := range map[string]struct {
		attacker testCert
		want     error
	}{
		"a client":                      {mallory, certs.ErrWrongCertType},
		"the nodes' certificate behind": {testCert{mallory.key, slices.Concat(mallory.chain, shared.chain)}, certs.ErrWrongCertType},
		"a node of the default naming":  {with("cn:node/n2 dns:" + certs.NodeServerName), certs.ErrWrongCertType},
		"the name in another field":     {with("cn:n2.locks.example.com"), certs.ErrWrongCertType},
		"a SPIFFE ID as common name":    {with("cn:spiffe://example.com/sa/locks"), certs.ErrWrongCertType},
		"a wider wildcard":              {with("dns:*.example.com"), certs.ErrWrongCertType},
		"a deeper wildcard":             {with("dns:*.n2.locks.example.com"), certs.ErrWrongCertType},
		"a longer domain":               {with("dns:n2.locks.example.com.evil.example"), certs.ErrWrongCertType},
		"other nodes":                   {with("dns:n3.locks.example.com dns:n22.locks.example.com"), certs.ErrWrongCertType},
		"a longer SPIFFE ID":            {with("spiffe://example.com/sa/locks-test"), certs.ErrWrongCertType},
		"a star in a SPIFFE ID":         {with("spiffe://example.com/locks/*"), certs.ErrWrongCertType},
		"two SPIFFE IDs":                {with("spiffe://example.com/sa/locks spiffe://example.com/sa/web"), certs.ErrWrongCertType},
		"issued by a client":            {from(mallory), certs.ErrUnknownCA},
		"an issuer of the same name":    {testCert{forged.key, slices.Concat(forged.chain, issuing.chain)}, certs.ErrUnknownCA},
		"an issuer for another domain":  {from(forShop), certs.ErrUnknownCA},
		"a field without constraints":   {forShop.issue(t, "spiffe://example.com/sa/locks"), certs.ErrWrongCertType},
		"an issuer for clients":         {from(limited(withExtKeyUsage(x509.ExtKeyUsageClientAuth))), certs.ErrWrongCertType},
		"an expired issuer":             {from(limited(expiringIn(-time.Second))), certs.ErrExpired},
		"an issuer too deep":            {from(last.issue(t, "cn:Lower", asCA)), certs.ErrUnknownCA},
	} {
		t.Run(name, func(t *testing.T) {
			attacker := c.attacker.withNodeClaim(t, "n2").insecureTLSConfig()
			err, _ := runHandshake(t, n1.ServerTLS(lockstepProtocol, nil), attacker)
			require.ErrorIs(t, err, c.want, "as dialer")
			_, err = runHandshake(t, attacker, n1.ClientTLS(lockstepProtocol))
			require.ErrorIs(t, err, c.want, "as listener")
		})
	}
	_, err := n1.VerifyIncomingChain(shared.chain)
	require.ErrorIs(t, err, certs.ErrWrongCertType, "the nodes' certificate is no client")
}

func TestMisleadingNamesAreRejected(t *testing.T) {
	root, issuing, shared := newExternalCA(t)
	n1 := shared.loadAsNode(t, root, "n1")
	for _, names := range []string{
		"cn:node/n2", "cn:spiffe://example.com/shop/web", "cn:mallory cn:operator",
		"dns:operator", "dns:*.shop.example.com", "dns:workshop.example.com", serverNamePattern + " dns:n2.test.locks.example.com",
		"spiffe://example.com/shop/../admin", "spiffe://example.com/shop/%77eb", "spiffe://example.com/shop/web?x",
		"spiffe://example.org/shop/web", "spiffe://example.com/shop/" + strings.Repeat("x", certs.MaxPrincipalLength),
	} {
		_, err := n1.VerifyIncomingChain(issuing.issue(t, names).chain)
		assert.ErrorIs(t, err, certs.ErrNoIdentity, names)
	}
}

func TestClientsRecognizeNodesByServerName(t *testing.T) {
	root, issuing, shared := newExternalCA(t)
	alice, err := certs.Load(root.bundle(), issuing.issue(t, "dns:alice.shop.example.com").keyPair(t), testWallClock)
	require.NoError(t, err)
	alice.ServerName = testNamingRules.ServerName
	serverErr, err := runHandshake(t, shared.loadAsNode(t, root, "n1").ServerTLS(lockstepProtocol, nil), alice.ClientTLS(lockstepProtocol))
	require.NoError(t, serverErr)
	require.NoError(t, err)
	for _, names := range []string{"dns:*.example.com", "cn:locks.example.com", "cn:node/n1 dns:" + certs.NodeServerName} {
		_, err := runHandshake(t, issuing.issue(t, names).withNodeClaim(t, "n1").insecureTLSConfig(), alice.ClientTLS(lockstepProtocol))
		assert.ErrorIs(t, err, certs.ErrWrongCertType, names)
	}
}

func TestSharedCertificateYieldsDistinctNodeIdentities(t *testing.T) {
	root, _, shared := newExternalCA(t)
	n1, n2 := shared.loadAsNode(t, root, "n1"), shared.loadAsNode(t, root, "n2")
	assert.NotEqual(t, n1.StatelessResetKey(), n2.StatelessResetKey())
	for protocol, want := range map[string]string{lockstepProtocol: "n1", "h2": ""} {
		dialer := n2.ClientTLS(protocol)
		dialer.VerifyConnection = func(state tls.ConnectionState) error {
			_, node, _ := n2.IdentifyServer(state.PeerCertificates)
			assert.Equal(t, want, node, "only Lockstep's own protocols get the claim")
			return nil
		}
		_, err := runHandshake(t, n1.ServerTLS(protocol, nil), dialer)
		require.NoError(t, err)
	}
}

func TestIntermediateCACanBeTrustedWithoutRoot(t *testing.T) {
	root, issuing, shared := newExternalCA(t)
	cousin := root.issue(t, "cn:Other", asCA).issue(t, "cn:operator")
	assert.True(t, shared.loadAsNode(t, root, "n1").TrustsChain(cousin.chain))
	n1, padded := shared.loadAsNode(t, issuing, "n1"), slices.Concat(cousin.chain, issuing.chain)
	assert.False(t, n1.TrustsChain(padded))
	_, err := n1.VerifyIncomingChain(padded)
	require.ErrorIs(t, err, certs.ErrUnknownCA)
}

func TestNodeDetectsUnusableCertificate(t *testing.T) {
	root, issuing, shared := newExternalCA(t)
	const names = serverNamePattern + " " + allNodesPattern
	for wantErr, own := range map[string]testCert{
		"append any intermediate CAs":            {shared.key, shared.chain[:1]},
		"put the leaf certificate first":         {shared.key, slices.Concat(issuing.chain, shared.chain)},
		"missing the DNS name locks.example.com": issuing.issue(t, allNodesPattern),
		"tls.nodes is wrong":                     issuing.issue(t, serverNamePattern),
		"belongs to node n2":                     issuing.issue(t, serverNamePattern+" dns:n2.locks.example.com"),
		"usage clientAuth":                       issuing.issue(t, names, withExtKeyUsage(x509.ExtKeyUsageServerAuth)),
		"usage serverAuth":                       issuing.issue(t, names, withExtKeyUsage(x509.ExtKeyUsageClientAuth)),
		"usage digitalSignature":                 issuing.issue(t, names, func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCRLSign }),
		`clock): certificate for "Old"`:          root.issue(t, "cn:Old", asCA, expiringIn(-time.Second)).issue(t, names),
		"subject matches the CA's":               issuing.issue(t, names+" cn:Issuing"),
	} {
		loaded, err := certs.LoadNode(root.bundle(), own.keyPair(t), testWallClock, testNamingRules, "n1")
		if err == nil {
			err = loaded.Validate()
		}
		assert.ErrorContains(t, err, wantErr)
	}
}

func TestExternalCertificateValidity(t *testing.T) {
	const month = 30 * 24 * time.Hour
	root, _, shared := newExternalCA(t)
	fresh := shared.loadAsNode(t, root, "n1")
	assert.True(t, fresh.IssuedAt.Before(testNow), "a revocation now covers it")
	assert.Empty(t, fresh.ExpiryWarnings(month))
	ending := root.issue(t, "cn:Old", asCA, expiringIn(time.Hour)).issue(t, serverNamePattern+" "+allNodesPattern).loadAsNode(t, root, "n1")
	assert.Equal(t, testNow.Add(time.Hour), ending.NotAfter)
	assert.Len(t, ending.ExpiryWarnings(month), 1)
}

func TestNamePatternValidation(t *testing.T) {
	for _, good := range slices.Concat(testNamingRules.NodePatterns, testNamingRules.ClientPatterns,
		certs.DefaultNamingRules().ClientPatterns) {
		assert.NoError(t, good.Check())
	}
	for _, bad := range []certs.NamePattern{
		"", "node/*", "cn:", "cn: x", "cn:*-*", "cn:*", "dns:*", "dns:locks.*", "dns:*.Example.com", "spiffe://*", "spiffe://example.com*",
	} {
		assert.ErrorIs(t, bad.CheckNodePattern(), certs.ErrInvalidName, bad)
	}
}

func FuzzIdentity(f *testing.F) {
	f.Add("node/n1", certs.NodeServerName, "")
	f.Add("", "a.example.com", "spiffe://example.com/a")
	f.Fuzz(func(t *testing.T, common, dns, uri string) {
		cert := &x509.Certificate{Subject: pkix.Name{CommonName: common}, DNSNames: []string{dns}}
		withExtKeyUsage(x509.ExtKeyUsageServerAuth)(cert)
		if parsed, err := url.Parse(uri); err == nil {
			cert.URIs = []*url.URL{parsed}
		}
		principal, node, err := certs.DefaultIdentity(cert)
		if err != nil {
			return
		}
		require.NotEmpty(t, principal)
		require.LessOrEqual(t, len(principal), certs.MaxPrincipalLength)
		require.Equal(t, node != "", strings.HasPrefix(principal, "node/"))
		require.True(t, node == "" || common == principal)
		require.True(t, !strings.HasPrefix(principal, "spiffe://") || principal == cert.URIs[0].String())
	})
}

func TestExternalCARequiresNamingRules(t *testing.T) {
	validity := certs.Validity{IssuedAt: testNow, Lifetime: time.Hour}
	builtIn, err := certs.NewCA("test", validity)
	require.NoError(t, err)
	pair, err := builtIn.IssueNode("n1", nil, validity)
	require.NoError(t, err)
	load := func(extraCA []byte, nodes, clients []certs.NamePattern) error {
		rules := certs.NamingRules{NodePatterns: nodes, ClientPatterns: clients, ServerName: certs.NodeServerName}
		_, err := certs.LoadNode(slices.Concat(certs.EncodeBundle(builtIn.Bundle()), extraCA), pair, testWallClock, rules, "n1")
		return err
	}
	require.NoError(t, load(nil, nil, nil))

	root, issuing, _ := newExternalCA(t)
	lookalike := testCert{}.issue(t, "", asCA, func(c *x509.Certificate) { c.Subject = builtIn.Certificate().Subject })
	explicit := certs.DefaultNamingRules()
	for name, ca := range map[string]testCert{"root": root, "intermediate": issuing, "root with a built-in name": lookalike} {
		assert.ErrorIs(t, load(ca.bundle(), nil, nil), certs.ErrNamingRulesRequired, name)
		assert.ErrorContains(t, load(ca.bundle(), explicit.NodePatterns, nil), "set tls.clients,", name)
		assert.ErrorContains(t, load(ca.bundle(), nil, explicit.ClientPatterns), "set tls.nodes,", name)
		assert.NoError(t, load(ca.bundle(), explicit.NodePatterns, explicit.ClientPatterns), name)
	}
}

func TestChainExpiresAtEarliestNotAfter(t *testing.T) {
	for i, name := range []string{"root", "intermediate", "leaf"} {
		ends := slices.Repeat([]certOption{expiringIn(time.Hour)}, 3)
		ends[i] = expiringIn(time.Minute)
		root := testCert{}.issue(t, "cn:Root", asCA, ends[0])
		leaf := root.issue(t, "cn:Issuing", asCA, ends[1]).issue(t, serverNamePattern+" "+allNodesPattern, ends[2])
		n1, want := leaf.loadAsNode(t, root, "n1"), testNow.Add(time.Minute)
		assert.Equal(t, want, n1.NotAfter, name)
		for _, verify := range []func([]*x509.Certificate) (certs.ChainTrust, error){n1.VerifyIncomingChain, n1.VerifyServer} {
			trust, err := verify(leaf.withNodeClaim(t, "n2").chain) // the claim is not part of the verified chain
			require.NoError(t, err)
			assert.Equal(t, want, trust.ExpiresAt, name)
		}
	}
}
