//go:build unix

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
	"lockstep/transport/certs"
	"lockstep/transport/password"
)

// externalCACluster is a cluster whose nodes share a certificate issued by an external CA.
type externalCACluster struct {
	*harness.Cluster
	// caDir contains one subdirectory per CA. The active files are in "mounted".
	caDir string
	// caScript is the command in testdata/organisation that creates a CA and its certificates.
	caScript string
}

func TestExternalCA(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "replaces a CA three times")
	forEachExternalCA(t, func(t *testing.T, o externalCACluster) {
		t.Helper()
		o.checkClientAllowlist(t)
		o.checkNonMembersRejected(t)
		o.checkRestoreDetectsRunningNodes(t)
		o.checkCARotation(t, nil /* clients */)
	})
}

func forEachExternalCA(t *testing.T, test func(*testing.T, externalCACluster)) {
	t.Helper()
	t.Run("root", func(t *testing.T) { test(t, startExternalCACluster(t, "openssl.sh root")) })
	t.Run("issuing CA", func(t *testing.T) { test(t, startExternalCACluster(t, "openssl.sh issuing")) })
	t.Run("Helm", func(t *testing.T) { test(t, startExternalCACluster(t, "helm.sh "+testenv.FindBinaryOrSkip(t, "helm"))) })
}

func startExternalCACluster(t *testing.T, script string) externalCACluster {
	t.Helper()
	testenv.FindBinaryOrSkip(t, "openssl")
	o := externalCACluster{caDir: t.TempDir(), caScript: script}
	o.generateCA(t, "old")
	o.mountCertificates(t, "old", "old")
	files := o.caDir + "/mounted/"
	o.Cluster = harness.StartCluster(t, harness.Options{
		EnableRedis: true,
		ServeArgs: []string{
			"--tls-ca", files + "ca.crt", "--tls-certificate", files + "nodes/tls.crt", "--tls-key", files + "nodes/tls.key",
			"--tls-nodes=dns:*.locks.example.com", "--tls-clients=spiffe://example.com/ns/ops/*,dns:*.ops.example.com,cn:operator,cn:nodes",
			"--operators=operator,spiffe://example.com/ns/ops/sa/operator", "--redis-anonymous=",
			"--admin-certificate", files + "nodes/tls.crt", "--admin-key", files + "nodes/tls.key", "--admin-principals=*",
		},
		BeforeStart: func(c *harness.Cluster) {
			runBashScript(t, c.FileLayout().ClientDir(), fmt.Sprintf(
				"ln -sf %[1]qca.crt ca.pem; ln -sf %[1]qoperator/tls.crt client.pem; ln -sf %[1]qoperator/tls.key client-key.pem", files))
		},
	})
	return o
}

func (c externalCACluster) generateCA(t *testing.T, ca string) {
	t.Helper()
	runBashScript(t, c.caDir, fmt.Sprintf(`umask 77; mkdir %[1]s; cd %[1]s; bash -eu "$root"/e2e/testdata/organisation/%s`, ca, c.caScript))
	time.Sleep(time.Second) // certificate and revocation times have one-second resolution
}

// mountCertificates atomically replaces all files by swapping a symlink, as Kubernetes does.
func (c externalCACluster) mountCertificates(t *testing.T, issuer, trusted string) {
	t.Helper()
	runBashScript(t, c.caDir, fmt.Sprintf(`to=$(mktemp -d ..XXXXXX); cp -Rp %s/{nodes,operator} $to
		for a in %s; do cat $a/ca.crt; done > $to/ca.crt; ln -s $to next`, issuer, trusted))
	require.NoError(t, os.Rename(c.caDir+"/next", c.caDir+"/mounted"))
}

func (c externalCACluster) waitCertsReloaded(t *testing.T, times int) {
	t.Helper()
	for _, n := range c.Nodes {
		harness.Eventually(t, "new certificates", func() bool {
			return strings.Count(n.Process.Output(), "reloaded TLS certificates") >= times
		})
	}
}

func (c externalCACluster) sendSIGHUP(t *testing.T) {
	t.Helper()
	for _, n := range c.Nodes {
		n.Process.Signal(t, syscall.SIGHUP)
	}
}

func (c externalCACluster) clientTLSConfig(t *testing.T, who string) *tls.Config {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(c.caDir+"/old/"+who+"/tls.crt", c.caDir+"/old/"+who+"/tls.key")
	require.NoError(t, err)
	ca, err := os.ReadFile(c.caDir + "/old/ca.crt")
	require.NoError(t, err)
	cfg := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool(), ServerName: certs.NodeServerName}
	require.True(t, cfg.RootCAs.AppendCertsFromPEM(ca))
	return cfg
}

func (c externalCACluster) runCLIAs(t *testing.T, who, line string) (code int, output string) {
	t.Helper()
	files := c.caDir + "/old/"
	flags := []string{"--ca", files + "ca.crt", "--cert", files + who + "/tls.crt", "--key", files + who + "/tls.key"}
	return c.RunCLI(t, append(flags, strings.Fields(line)...)...)
}

func (c externalCACluster) checkClientAllowlist(t *testing.T) {
	t.Helper()
	n := c.Nodes[0]
	admits := func(who string, want bool) {
		t.Helper()
		for _, via := range []string{"quic", "tcp"} {
			code, output := c.runCLIAs(t, who, "--transport "+via+" lock /job -- true")
			assert.Equal(t, map[bool]int{true: 0, false: 77}[want], code, "%s over %s: %s", who, via, output)
			assert.NotContains(t, output, "expires")
		}
		web := &http.Client{Transport: &http.Transport{TLSClientConfig: c.clientTLSConfig(t, who), DisableKeepAlives: true}}
		succeeds := func(response *http.Response, err error) bool {
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		}
		acquire, body := "https://"+n.Address+"/lockstep.v1.LeaseService/Acquire", fmt.Sprintf(`{"path": "/%s/%t"}`, who, want)
		assert.Equal(t, want, succeeds(web.Post(acquire, "application/json", strings.NewReader(body))), "%s over HTTP", who)
		assert.Equal(t, want, succeeds(web.Get("https://"+n.AdminAddress+"/metrics")), "%s at the admin port", who)
		assert.Equal(t, want, dialRedis(t, n.RedisAddress, c.clientTLSConfig(t, who))("SET "+who+" 1") == "+OK", "%s at the Redis port", who)
	}
	admits("operator", true)
	admits("prometheus", true)
	admits("stranger", false)
	admits("nodes", false)

	text, _ := password.New()
	require.NoError(t, os.WriteFile(c.caDir+"/password", []byte(text+"\n"), 0o600))
	for range 2 {
		assert.NotContains(t, c.MustRunCLI(t, "passwords", "issue", "ci", "--file", c.caDir+"/password"), text)
	}
	assert.Equal(t, "+OK", dialRedis(t, n.RedisAddress, nil)("AUTH ci "+text))

	c.MustRunCLI(t, "acl", "revoke", "prometheus.ops.example.com") // its certificate is some seconds old
	harness.Eventually(t, "the revocation", func() bool {
		return dialRedis(t, n.RedisAddress, c.clientTLSConfig(t, "prometheus"))("SET a 1") != "+OK"
	})
	admits("prometheus", false)
}

// checkNodeRejected starts a node with the named old certificate and waits for the cluster to reject it with the
// given reason.
func (c externalCACluster) checkNodeRejected(t *testing.T, node, who, pattern, reason string) {
	t.Helper()
	address, files, victim := harness.FreeAddress(t), c.caDir+"/old/"+who, c.Nodes[0]
	p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: []string{
		"serve", "--config", c.FileLayout().NodeConfigPath("n1"), "--node", node, "--listen", address, "--admin-listen=", "--data", t.TempDir(),
		"--members", "n1=" + victim.Address + "," + node + "=" + address, "--tls-nodes", pattern + ",dns:*.locks.example.com",
		"--tls-ca", c.caDir + "/mounted/ca.crt", "--tls-certificate", files + "/tls.crt", "--tls-key", files + "/tls.key",
		"--tls-clients=cn:operator",
	}})
	defer p.Kill(t)
	harness.Eventually(t, reason, func() bool {
		return strings.Contains(c.MustRunCLI(t, "history", "--action", "connection-rejected"), reason)
	})
}

func (c externalCACluster) checkNonMembersRejected(t *testing.T) {
	t.Helper()
	c.checkNodeRejected(t, "n2", "stranger", "dns:*.test.example.com", "belongs to a client (stranger)")
	c.checkNodeRejected(t, "n8", "nodes", "dns:*.locks.example.com", "n8 is not a member")
}

// checkRestoreDetectsRunningNodes checks that restore can use the shared certificate to detect running nodes.
func (c externalCACluster) checkRestoreDetectsRunningNodes(t *testing.T) {
	t.Helper()
	c.MustRunCLI(t, "backup", "save", c.caDir+"/backup")
	runBashScript(t, c.caDir, `sed 's|ca.pem|mounted/ca.crt|; s|node.pem|mounted/nodes/tls.crt|; s|node-key.pem|mounted/nodes/tls.key|' `+
		c.FileLayout().NodeConfigPath("n1")+
		` | awk '1; /^tls:/ { print "  nodes: [\"dns:*.locks.example.com\"]\n  clients: [cn:operator]" }' > node.yaml`)
	code, output := harness.RunLockstepd(t, "backup", "restore", c.caDir+"/backup", "--config", c.caDir+"/node.yaml")
	assert.NotZero(t, code)
	assert.Contains(t, output, "n1, n2, n3; if they still have a quorum")
}

// checkCARotation checks that every process reloads its certificates and stops accepting the old ones.
func (c externalCACluster) checkCARotation(t *testing.T, clients []installedClient) {
	t.Helper()
	grant, err := c.NewClient(t, client.WithTransport("tcp")).Acquire(t.Context(), "/go")
	require.NoError(t, err)
	var holders []*harness.Process
	for _, l := range clients {
		p := l.startProgram(t, c.DataDir, nil, "app", "hold", "/"+l.language, "30")
		p.WaitLineWithPrefix(t, "holds ")
		holders = append(holders, p)
	}
	old := dialRedis(t, c.Nodes[0].RedisAddress, c.clientTLSConfig(t, "operator"))
	require.Equal(t, "+PONG", old("PING"))

	c.generateCA(t, "new")
	c.mountCertificates(t, "old", "old new")
	c.sendSIGHUP(t)
	c.waitCertsReloaded(t, 1)
	c.mountCertificates(t, "new", "old new")
	c.waitCertsReloaded(t, 2)
	require.Equal(t, "+PONG", old("PING"), "a chain that is still trusted")

	code, output := c.RunCLI(t, "acl", "revoke", "node/n2")
	require.Equal(t, 64, code, output)
	c.MustRunCLI(t, "acl", "revoke", "node/*")
	c.checkNodeRejected(t, "n9", "nodes", "dns:*.locks.example.com", "are revoked; issue a new one")

	c.mountCertificates(t, "new", "new")
	c.sendSIGHUP(t)
	c.waitCertsReloaded(t, 3)
	harness.Eventually(t, "the end of old connections", func() bool { return old("PING") == "" })
	c.MustRunCLI(t, "lock", "/job", "--", "true")
	require.NoError(t, grant.Release(t.Context()))
	for _, p := range holders {
		p.SendLine("")
		p.WaitLineWithPrefix(t, "released")
	}
}

func testClientsIgnoreCommonName(t *testing.T, all []installedClient) {
	t.Helper()
	testenv.FindBinaryOrSkip(t, "openssl")
	o := externalCACluster{caDir: t.TempDir(), caScript: "openssl.sh root"}
	o.generateCA(t, "old")
	impostor := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("%s has sent its password", r.UserAgent())
		w.WriteHeader(http.StatusUnauthorized)
	}))
	impostor.TLS = o.clientTLSConfig(t, "impostor")
	impostor.StartTLS()
	defer impostor.Close()
	text, _ := password.New()
	env := []string{
		"LOCKSTEP_ENDPOINTS=" + impostor.Listener.Addr().String(), "LOCKSTEP_CA=" + o.caDir + "/old/ca.crt", "LOCKSTEP_PASSWORD=" + text,
	}
	for _, l := range all {
		assert.Regexp(t, "^ConfigError.*Hostname", l.startProgram(t, "", env, "app", "hold", "/job", "30").WaitLineWithPrefix(t, "failed "))
	}
}

func TestCertificateDoesNotImplyAdmin(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	c.Nodes[0].Kill(t)
	runBashScript(t, c.FileLayout().NodeDir("n1"), "sed -i.old /^operators:/d "+filepath.Base(c.FileLayout().NodeConfigPath("n1")))
	c.Nodes[0].Start(t)
	_, err := c.NewClient(t).Acquire(t.Context(), "/job")
	require.NoError(t, err)
	for _, line := range []string{
		"backup save " + c.DataDir + "/backup", "passwords issue ci", "acl allow operator / admin", "members add n2 127.0.0.1:1",
		"release /job --force --now", "policy / --queue priority", "routes init all",
	} {
		code, output := c.RunCLI(t, strings.Fields(line)...)
		assert.Equal(t, 77, code, "%s: %s", line, output)
	}
	assert.Contains(t, runBashScript(t, c.DataDir, "lockstepd serve --check --config "+c.FileLayout().NodeConfigPath("n1")),
		"operators is empty")
}

func TestServeCheckWarnsOfUnusableNames(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	check := func(flags string) string {
		return runBashScript(t, c.DataDir, "lockstepd serve --check --config "+c.FileLayout().NodeConfigPath("n1")+" "+flags)
	}
	const (
		narrow = "--tls-clients 'dns:*.example.com,spiffe://example.com/*' "
		redis  = "--redis-listen 127.0.0.1:6379 "
	)
	assert.NotContains(t, check(narrow+redis+"--operators 'ann.example.com,spiffe://example.com/bob,ops*'"), "Warning")
	assert.Contains(t, check(narrow+"--operators ann"), "does not match ann")
	assert.Contains(t, check("--operators cn:ann"), "remove the prefix from cn:ann")
	assert.Contains(t, check(redis+"--redis-advertise locks.example.com:6379"), "will dial locks.example.com")
}
