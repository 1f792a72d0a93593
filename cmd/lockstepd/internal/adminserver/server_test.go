package adminserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/certs"
)

const testToken = "0123456789abcdef0123456789abcdef"

// startServer serves "secret" on a free port until the test ends, and returns its address.
func startServer(t *testing.T, cfg Config) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	cfg.Access.IdentifyCert = newTestCA(t).issueNodeCredentials(t)().Identify
	cfg.PublicPaths = []string{"/healthz"}
	s := New(cfg, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "secret") }),
		slog.New(slog.DiscardHandler))
	go s.Serve(listener)
	t.Cleanup(func() { _ = s.Close() })
	return listener.Addr().String()
}

func writeTempFile(t *testing.T, text string, mode os.FileMode) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	require.NoError(t, os.Chmod(path, mode))
	return path
}

type testCA struct {
	*certs.CA
	pair certs.KeyPair
}

var oneHourValidity = certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}

func newTestCA(t *testing.T) testCA {
	t.Helper()
	a, err := certs.NewCA("test", oneHourValidity)
	require.NoError(t, err)
	ca, err := a.KeyPair()
	require.NoError(t, err)
	return testCA{a, ca}
}

func (tc testCA) issueNodeCredentials(t *testing.T) func() *certs.Credentials {
	t.Helper()
	pair, err := tc.IssueNode("n1", nil, oneHourValidity)
	require.NoError(t, err)
	c, err := certs.Load(tc.pair.Cert, pair, time.Now)
	require.NoError(t, err)
	return func() *certs.Credentials { return c }
}

// clientTLSConfig returns a TLS configuration that trusts the CA and authenticates as principal.
func (tc testCA) clientTLSConfig(t *testing.T, principal string) *tls.Config {
	t.Helper()
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: certs.NodeServerName}
	require.True(t, cfg.RootCAs.AppendCertsFromPEM(tc.pair.Cert))
	if principal != "" {
		pair, err := tc.IssueClient(principal, oneHourValidity)
		require.NoError(t, err)
		c, err := tls.X509KeyPair(pair.Cert, pair.Key)
		require.NoError(t, err)
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c, nil }
	}
	return cfg
}

func httpGet(t *testing.T, cfg *tls.Config, url, bearer string) (status int, body string, err error) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	require.NoError(t, err)
	if bearer != "" {
		request.Header.Set("Authorization", "Bearer "+bearer)
	}
	transport := &http.Transport{TLSClientConfig: cfg}
	defer transport.CloseIdleConnections()
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	return response.StatusCode, string(data), err
}

func TestTokenAndCertificateAuthentication(t *testing.T) {
	a, foreign := newTestCA(t), newTestCA(t)
	file := writeTempFile(t, testToken+"\n", 0o600)
	both := AccessControl{TokenFile: file, AllowedPrincipals: []string{"prometheus"}}
	revoked := both
	revoked.CheckRevocation = func(peer transport.Peer) error {
		if peer.Principal == "prometheus" && peer.Credential != "" && !peer.IssuedAt.IsZero() {
			return errors.New("it is revoked")
		}
		return nil
	}
	for name, c := range map[string]struct {
		access                  AccessControl
		path, bearer, principal string
		status                  int
		want                    string
	}{
		"probe":                              {both, "/healthz", "", "", 200, "secret"},
		"no credentials":                     {both, "/metrics", "", "", 401, "send the token"},
		"token":                              {both, "/metrics", testToken, "", 200, "secret"},
		"wrong token":                        {both, "/metrics", testToken + "0", "", 401, "the token does not match"},
		"empty token":                        {both, "/metrics", " ", "", 401, "permission denied"},
		"certificate":                        {both, "/metrics", "", "prometheus", 200, "secret"},
		"certificate that matches a pattern": {AccessControl{AllowedPrincipals: []string{"prom*"}}, "/metrics", "", "prometheus", 200, "secret"},
		"revoked certificate":                {revoked, "/metrics", "", "prometheus", 401, "it is revoked"},
		"unlisted principal":                 {both, "/metrics", "", "backup", 401, "admin.principals"},
		"unlisted principal with the token":  {both, "/metrics", testToken, "backup", 200, "secret"},
		"probe with another certificate":     {both, "/healthz", "", "backup", 200, "secret"},
		"no access configured": {
			AccessControl{}, "/metrics", testToken, "prometheus", 401, "until admin.token or admin.principals is configured",
		},
		"token without a file": {AccessControl{AllowedPrincipals: []string{"x"}}, "/metrics", testToken, "", 401, "permission denied"},
		"unusable token file": {
			AccessControl{TokenFile: writeTempFile(t, testToken, 0o644)}, "/metrics", testToken, "", 401, "lockstepd serve --check",
		},
	} {
		t.Run(name, func(t *testing.T) {
			address := startServer(t, Config{TLS: NewTLSConfig(a.issueNodeCredentials(t), nil), Access: c.access})
			status, body, err := httpGet(t, a.clientTLSConfig(t, c.principal), "https://"+address+c.path, c.bearer)
			require.NoError(t, err)
			assert.Equal(t, c.status, status)
			assert.Contains(t, body, c.want)
		})
	}
	t.Run("certificate of another CA", func(t *testing.T) {
		address := startServer(t, Config{TLS: NewTLSConfig(a.issueNodeCredentials(t), nil), Access: both})
		cfg := foreign.clientTLSConfig(t, "prometheus")
		cfg.RootCAs = a.clientTLSConfig(t, "").RootCAs
		_, _, err := httpGet(t, cfg, "https://"+address+"/healthz", testToken)
		require.Error(t, err)
	})
	t.Run("everybody", func(t *testing.T) {
		status, body, err := httpGet(t, nil, "http://"+startServer(t, Config{Access: AccessControl{DisableAuth: true}})+"/metrics", "")
		require.NoError(t, err)
		assert.Equal(t, http.StatusOK, status)
		assert.Equal(t, "secret", body)
	})
}

// A malicious website can make a visitor's browser send requests to this machine, using any domain
// that the attacker controls.
func TestCrossSiteAndDNSRebindingAreRejected(t *testing.T) {
	a := newTestCA(t)
	public := AccessControl{DisableAuth: true}
	behindProxy := AccessControl{DisableAuth: true, AllowedHosts: []string{"Metrics.example", "locks-*"}}
	withToken := AccessControl{TokenFile: writeTempFile(t, testToken, 0o600)}
	for name, c := range map[string]struct {
		access             AccessControl
		tls                bool
		path, host, header string
		status             int
	}{
		"its address":                           {public, false, "/metrics", "", "", 200},
		"localhost, through a forwarded port":   {public, false, "/metrics", "LocalHost:9000", "", 200},
		"a name that always means this machine": {public, false, "/metrics", "n1.localhost.:9000", "", 200},
		"the address of a load balancer":        {public, false, "/healthz", "[2001:db8::1]:80", "", 200},
		"a foreign name":                        {public, false, "/metrics", "evil.example:7421", "", 403},
		"a foreign name for an open path":       {withToken, false, "/healthz", "evil.example", "", 403},
		"a name that ends like a known one":     {public, false, "/metrics", "evil-localhost", "", 403},
		"a configured name":                     {behindProxy, false, "/metrics", "metrics.example", "", 200},
		"a pattern of configured names":         {behindProxy, false, "/metrics", "locks-1:80", "", 200},
		"any name with the token": {
			withToken, false, "/metrics", "lockstep-0.lockstep.svc:7421", "Authorization: Bearer " + testToken, 200,
		},
		"any name with TLS":                {withToken, true, "/healthz", "lockstep-0.lockstep.svc:7421", "", 200},
		"cross-site link":                  {public, false, "/metrics", "", "Sec-Fetch-Site: cross-site", 403},
		"cross-site script":                {withToken, true, "/healthz", "", "Origin: https://evil.example", 403},
		"a script without a page":          {public, false, "/metrics", "", "Origin: null", 403},
		"a script of another server here":  {public, false, "/metrics", "localhost:7421", "Origin: http://localhost:3000", 403},
		"a page of this server":            {public, false, "/metrics", "localhost:7421", "Origin: http://localhost:7421", 200},
		"URL typed by the user":            {public, false, "/metrics", "", "Sec-Fetch-Site: none", 200},
		"cross-site script with the token": {withToken, false, "/metrics", "", "Sec-Fetch-Site: cross-site", 403},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, scheme := Config{Access: c.access}, "http://"
			if c.tls {
				cfg.TLS, scheme = NewTLSConfig(a.issueNodeCredentials(t), nil), "https://"
			}
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, scheme+startServer(t, cfg)+c.path, nil)
			require.NoError(t, err)
			request.Host = c.host
			if key, value, ok := strings.Cut(c.header, ": "); ok {
				request.Header.Set(key, value)
			}
			response, err := (&http.Client{
				Transport: &http.Transport{TLSClientConfig: a.clientTLSConfig(t, ""), DisableKeepAlives: true},
			}).Do(request)
			require.NoError(t, err)
			defer response.Body.Close()
			assert.Equal(t, c.status, response.StatusCode)
			assert.Empty(t, response.Header.Get("Access-Control-Allow-Origin"))
			body, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			if c.status == http.StatusForbidden {
				assert.NotContains(t, string(body), "secret")
				if c.header == "" {
					assert.Contains(t, string(body), "admin.hosts")
				}
			}
		})
	}
}

func TestCheckTokenFile(t *testing.T) {
	require.NoError(t, CheckTokenFile(writeTempFile(t, testToken+"\n", 0o640)))
	token, err := readToken(writeTempFile(t, "\ufeff"+testToken+"\r\n", 0o600))
	require.NoError(t, err)
	assert.Equal(t, testToken, token)
	for want, path := range map[string]string{
		"not valid UTF-8":    writeTempFile(t, "\xff\xfe"+testToken, 0o600),
		"no such file":       "missing",
		"all users can read": writeTempFile(t, testToken, 0o644),
		"a single token of 16 to 4096 characters": writeTempFile(t, "short", 0o600),
		"must contain a single token":             writeTempFile(t, testToken+" "+testToken, 0o600),
		"create it with `openssl rand -hex 32`":   writeTempFile(t, strings.Repeat("x", maxTokenBytes+1), 0o600),
	} {
		err := CheckTokenFile(path)
		require.ErrorIs(t, err, ErrUnusableToken)
		assert.ErrorContains(t, err, want)
	}
}

// The server certificate can be rotated at runtime. Partially written files are ignored.
func TestCustomServerCertificateIsReloaded(t *testing.T) {
	a, public := newTestCA(t), newTestCA(t)
	pair, err := public.IssueNode("web", nil, oneHourValidity)
	require.NoError(t, err)
	cert, key := writeTempFile(t, "\ufeff"+string(pair.Cert), 0o600), writeTempFile(t, "\ufeff"+string(pair.Key), 0o600)
	_, err = LoadKeyPair("/dev/zero", key)
	require.ErrorContains(t, err, "larger than 1 MiB")
	keyPair, err := LoadKeyPair(cert, key)
	require.NoError(t, err)
	address := startServer(t, Config{
		TLS: NewTLSConfig(a.issueNodeCredentials(t), keyPair), Access: AccessControl{AllowedPrincipals: []string{"prometheus"}},
	})
	cfg := a.clientTLSConfig(t, "prometheus")
	_, _, err = httpGet(t, cfg, "https://"+address+"/metrics", "")
	require.ErrorContains(t, err, "unknown authority")
	cfg.RootCAs = public.clientTLSConfig(t, "").RootCAs
	for _, text := range []string{string(pair.Cert), "half"} {
		require.NoError(t, os.WriteFile(cert, []byte(text), 0o600))
		status, _, err := httpGet(t, cfg, "https://"+address+"/metrics", "")
		require.NoError(t, err)
		assert.Equal(t, http.StatusOK, status)
	}
	_, err = LoadKeyPair(cert, key)
	require.Error(t, err)
}

// Connecting requires no authentication, so idle connections must not lock out other clients.
func TestConnectionLimitEvictsOldest(t *testing.T) {
	address := startServer(t, Config{})
	var held []net.Conn
	for range 2 * MaxConnections {
		c, err := net.Dial("tcp", address)
		require.NoError(t, err)
		defer c.Close()
		held = append(held, c)
	}
	status, _, err := httpGet(t, nil, "http://"+address+"/healthz", "")
	require.NoError(t, err)
	assert.Equal(t, http.StatusOK, status)
	for i, c := range held {
		require.NoError(t, c.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
		_, err := c.Read(make([]byte, 1))
		assert.Equal(t, i > MaxConnections, errors.Is(err, os.ErrDeadlineExceeded), "connection %d: %v", i, err)
		if i == MaxConnections+3 {
			break // no need to check the rest
		}
	}
}

// Rejected requests must be rate limited too, or unauthenticated clients could use them to consume CPU.
func TestRequestsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := New(Config{}, http.NotFoundHandler(), slog.New(slog.DiscardHandler)).httpServer.Handler
		began := time.Now()
		for range 251 {
			handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://attacker.example/metrics", nil))
		}
		assert.Equal(t, time.Second, time.Since(began))
	})
}

func TestAnonymousConnectionsDoNotEvictAScraperAtTheSameAddress(t *testing.T) {
	address := startServer(t, Config{Access: AccessControl{TokenFile: writeTempFile(t, testToken, 0o600)}})
	dial := func() net.Conn {
		c, err := net.Dial("tcp", address)
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	scrape := func(c net.Conn) {
		_, _ = io.WriteString(c, "GET /metrics HTTP/1.1\r\nHost: n\r\nAuthorization: Bearer "+testToken+"\r\n\r\n")
		response, err := http.ReadResponse(bufio.NewReader(c), nil)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, http.StatusOK, response.StatusCode)
	}
	scraper := dial()
	scrape(scraper)
	for range 2 * MaxConnections {
		dial()
	}
	scrape(dial()) // all earlier connections have been accepted now
	scrape(scraper)
}

func TestRejectedAndAbandonedRequestsDoNotDelayProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := New(Config{PublicPaths: []string{"/healthz"}}, http.NotFoundHandler(), slog.New(slog.DiscardHandler)).httpServer.Handler
		serve := func(ctx context.Context, path string) {
			defer func() { _ = recover() }() // http.ErrAbortHandler
			handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil))
		}
		abandoned, abandon := context.WithCancel(t.Context())
		var flood sync.WaitGroup
		defer flood.Wait()
		for range 100 {
			flood.Go(func() { serve(t.Context(), "/metrics") })
			flood.Go(func() { serve(abandoned, "/healthz") })
		}
		synctest.Wait()
		abandon()
		began := time.Now()
		serve(t.Context(), "/healthz")
		assert.LessOrEqual(t, time.Since(began), 2*minRequestInterval)
	})
}
