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

// organisation is a cluster whose nodes share a certificate issued by an external CA.
type organisation struct {
	*harness.Cluster
	// dir contains one subdirectory per CA. The active files are in "mounted".
	dir string
	// script is the command in testdata/organisation that creates a CA and its certificates.
	script string
}

func TestExternalCA(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "replaces a CA three times")
	withEachCA(t, func(t *testing.T, o organisation) {
		t.Helper()
		o.admitsOnlyNamedClients(t)
		o.admitsOnlyMembers(t)
		o.rejectsRestoreWhileRunning(t)
		o.rotatesCA(t, nil /* clients */)
	})
}

func withEachCA(t *testing.T, test func(*testing.T, organisation)) {
	t.Helper()
	t.Run("root", func(t *testing.T) { test(t, startOrganisation(t, "openssl.sh root")) })
	t.Run("issuing CA", func(t *testing.T) { test(t, startOrganisation(t, "openssl.sh issuing")) })
	t.Run("Helm", func(t *testing.T) { test(t, startOrganisation(t, "helm.sh "+testenv.FindBinaryOrSkip(t, "helm"))) })
}

func startOrganisation(t *testing.T, script string) organisation {
	t.Helper()
	testenv.FindBinaryOrSkip(t, "openssl")
	o := organisation{dir: t.TempDir(), script: script}
	o.generate(t, "old")
	o.mount(t, "old", "old")
	files := o.dir + "/mounted/"
	o.Cluster = harness.StartCluster(t, harness.Options{
		Redis: true,
		Serve: []string{
			"--tls-ca", files + "ca.crt", "--tls-certificate", files + "nodes/tls.crt", "--tls-key", files + "nodes/tls.key",
			"--tls-nodes=dns:*.locks.example.com", "--tls-clients=spiffe://example.com/ns/ops/*,dns:*.ops.example.com,cn:operator,cn:nodes",
			"--operators=operator,spiffe://example.com/ns/ops/sa/operator", "--redis-anonymous=",
			"--admin-certificate", files + "nodes/tls.crt", "--admin-key", files + "nodes/tls.key", "--admin-principals=*",
		},
		Before: func(c *harness.Cluster) {
			clientScript(t, c.Layout().ClientDir(), fmt.Sprintf(
				"ln -sf %[1]qca.crt ca.pem; ln -sf %[1]qoperator/tls.crt client.pem; ln -sf %[1]qoperator/tls.key client-key.pem", files))
		},
	})
	return o
}

func (o organisation) generate(t *testing.T, ca string) {
	t.Helper()
	clientScript(t, o.dir, fmt.Sprintf(`umask 77; mkdir %[1]s; cd %[1]s; bash -eu "$root"/e2e/testdata/organisation/%s`, ca, o.script))
	time.Sleep(time.Second) // certificate and revocation times have one-second resolution
}

// mount atomically replaces all files by swapping a symlink, as Kubernetes does.
func (o organisation) mount(t *testing.T, issuer, trusted string) {
	t.Helper()
	clientScript(t, o.dir, fmt.Sprintf(`to=$(mktemp -d ..XXXXXX); cp -Rp %s/{nodes,operator} $to
		for a in %s; do cat $a/ca.crt; done > $to/ca.crt; ln -s $to next`, issuer, trusted))
	require.NoError(t, os.Rename(o.dir+"/next", o.dir+"/mounted"))
}

// waitReloaded waits until each node has reloaded its certificates the given number of times.
func (o organisation) waitReloaded(t *testing.T, times int) {
	t.Helper()
	for _, n := range o.Nodes {
		harness.Eventually(t, "new certificates", func() bool {
			return strings.Count(n.Process.Output(), "reloaded TLS certificates") >= times
		})
	}
}

func (o organisation) signal(t *testing.T) {
	t.Helper()
	for _, n := range o.Nodes {
		n.Process.Signal(t, syscall.SIGHUP)
	}
}

// tlsOf returns the configuration of an ordinary TLS client.
func (o organisation) tlsOf(t *testing.T, who string) *tls.Config {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(o.dir+"/old/"+who+"/tls.crt", o.dir+"/old/"+who+"/tls.key")
	require.NoError(t, err)
	ca, err := os.ReadFile(o.dir + "/old/ca.crt")
	require.NoError(t, err)
	cfg := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool(), ServerName: certs.NodeServerName}
	require.True(t, cfg.RootCAs.AppendCertsFromPEM(ca))
	return cfg
}

func (o organisation) runAs(t *testing.T, who, line string) (code int, output string) {
	t.Helper()
	files := o.dir + "/old/"
	flags := []string{"--ca", files + "ca.crt", "--cert", files + who + "/tls.crt", "--key", files + who + "/tls.key"}
	return o.Run(t, append(flags, strings.Fields(line)...)...)
}

func (o organisation) admitsOnlyNamedClients(t *testing.T) {
	t.Helper()
	n := o.Nodes[0]
	admits := func(who string, want bool) {
		t.Helper()
		for _, via := range []string{"quic", "tcp"} {
			code, output := o.runAs(t, who, "--transport "+via+" lock /job -- true")
			assert.Equal(t, map[bool]int{true: 0, false: 77}[want], code, "%s over %s: %s", who, via, output)
			assert.NotContains(t, output, "expires")
		}
		web := &http.Client{Transport: &http.Transport{TLSClientConfig: o.tlsOf(t, who), DisableKeepAlives: true}}
		succeeds := func(response *http.Response, err error) bool {
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		}
		acquire, body := "https://"+n.Address+"/lockstep.v1.LeaseService/Acquire", fmt.Sprintf(`{"path": "/%s/%t"}`, who, want)
		assert.Equal(t, want, succeeds(web.Post(acquire, "application/json", strings.NewReader(body))), "%s over HTTP", who)
		assert.Equal(t, want, succeeds(web.Get("https://"+n.Admin+"/metrics")), "%s at the admin port", who)
		assert.Equal(t, want, inlineRedis(t, n.Redis, o.tlsOf(t, who))("SET "+who+" 1") == "+OK", "%s at the Redis port", who)
	}
	admits("operator", true)
	admits("prometheus", true)
	admits("stranger", false)
	admits("nodes", false)

	text, _ := password.New()
	require.NoError(t, os.WriteFile(o.dir+"/password", []byte(text+"\n"), 0o600))
	for range 2 {
		assert.NotContains(t, o.Must(t, "passwords", "issue", "ci", "--file", o.dir+"/password"), text)
	}
	assert.Equal(t, "+OK", inlineRedis(t, n.Redis, nil)("AUTH ci "+text))

	o.Must(t, "acl", "revoke", "prometheus.ops.example.com") // its certificate is some seconds old
	harness.Eventually(t, "the revocation", func() bool { return inlineRedis(t, n.Redis, o.tlsOf(t, "prometheus"))("SET a 1") != "+OK" })
	admits("prometheus", false)
}

// intrude starts a node with the named old certificate and waits for the cluster to reject it with the
// given reason.
func (o organisation) intrude(t *testing.T, node, who, pattern, reason string) {
	t.Helper()
	address, files, victim := harness.FreeAddress(t), o.dir+"/old/"+who, o.Nodes[0]
	p := harness.Start(t, harness.Command{Path: harness.Binary(t, "lockstepd"), Args: []string{
		"serve", "--config", o.Layout().NodeConfigPath("n1"), "--node", node, "--listen", address, "--admin-listen=", "--data", t.TempDir(),
		"--members", "n1=" + victim.Address + "," + node + "=" + address, "--tls-nodes", pattern + ",dns:*.locks.example.com",
		"--tls-ca", o.dir + "/mounted/ca.crt", "--tls-certificate", files + "/tls.crt", "--tls-key", files + "/tls.key",
		"--tls-clients=cn:operator",
	}})
	defer p.Kill(t)
	harness.Eventually(t, reason, func() bool { return strings.Contains(o.Must(t, "history", "--action", "connection-rejected"), reason) })
}

func (o organisation) admitsOnlyMembers(t *testing.T) {
	t.Helper()
	o.intrude(t, "n2", "stranger", "dns:*.test.example.com", "belongs to a client (stranger)")
	o.intrude(t, "n8", "nodes", "dns:*.locks.example.com", "n8 is not a member")
}

// rejectsRestoreWhileRunning checks that restore can use the shared certificate to detect running nodes.
func (o organisation) rejectsRestoreWhileRunning(t *testing.T) {
	t.Helper()
	o.Must(t, "backup", "save", o.dir+"/backup")
	clientScript(t, o.dir, `sed 's|ca.pem|mounted/ca.crt|; s|node.pem|mounted/nodes/tls.crt|; s|node-key.pem|mounted/nodes/tls.key|' `+
		o.Layout().NodeConfigPath("n1")+` | awk '1; /^tls:/ { print "  nodes: [\"dns:*.locks.example.com\"]\n  clients: [cn:operator]" }' > node.yaml`)
	code, output := harness.RunLockstepd(t, "backup", "restore", o.dir+"/backup", "--config", o.dir+"/node.yaml")
	assert.NotZero(t, code)
	assert.Contains(t, output, "n1, n2, n3; if they still have a quorum")
}

// rotatesCA checks that every process reloads its certificates and stops accepting the old ones.
func (o organisation) rotatesCA(t *testing.T, clients []installedClient) {
	t.Helper()
	grant, err := o.Client(t, client.WithTransport("tcp")).Acquire(t.Context(), "/go")
	require.NoError(t, err)
	var holders []*harness.Process
	for _, l := range clients {
		p := l.start(t, o.Data, nil, "app", "hold", "/"+l.name, "30")
		p.Line(t, "holds ")
		holders = append(holders, p)
	}
	old := inlineRedis(t, o.Nodes[0].Redis, o.tlsOf(t, "operator"))
	require.Equal(t, "+PONG", old("PING"))

	o.generate(t, "new")
	o.mount(t, "old", "old new")
	o.signal(t)
	o.waitReloaded(t, 1)
	o.mount(t, "new", "old new")
	o.waitReloaded(t, 2)
	require.Equal(t, "+PONG", old("PING"), "a chain that is still trusted")

	code, output := o.Run(t, "acl", "revoke", "node/n2")
	require.Equal(t, 64, code, output)
	o.Must(t, "acl", "revoke", "node/*")
	o.intrude(t, "n9", "nodes", "dns:*.locks.example.com", "are revoked; issue a new one")

	o.mount(t, "new", "new")
	o.signal(t)
	o.waitReloaded(t, 3)
	harness.Eventually(t, "the end of old connections", func() bool { return old("PING") == "" })
	o.Must(t, "lock", "/job", "--", "true")
	require.NoError(t, grant.Release(t.Context()))
	for _, p := range holders {
		p.Send("")
		p.Line(t, "released")
	}
}

func clientsIgnoreCommonName(t *testing.T, all []installedClient) {
	t.Helper()
	testenv.FindBinaryOrSkip(t, "openssl")
	o := organisation{dir: t.TempDir(), script: "openssl.sh root"}
	o.generate(t, "old")
	impostor := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("%s has sent its password", r.UserAgent())
		w.WriteHeader(http.StatusUnauthorized)
	}))
	impostor.TLS = o.tlsOf(t, "impostor")
	impostor.StartTLS()
	defer impostor.Close()
	text, _ := password.New()
	env := []string{
		"LOCKSTEP_ENDPOINTS=" + impostor.Listener.Addr().String(), "LOCKSTEP_CA=" + o.dir + "/old/ca.crt", "LOCKSTEP_PASSWORD=" + text,
	}
	for _, l := range all {
		assert.Regexp(t, "^ConfigError.*Hostname", l.start(t, "", env, "app", "hold", "/job", "30").Line(t, "failed "))
	}
}

func TestCertificateDoesNotImplyAdmin(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	c.Nodes[0].Kill(t)
	clientScript(t, c.Layout().NodeDir("n1"), "sed -i.old /^operators:/d "+filepath.Base(c.Layout().NodeConfigPath("n1")))
	c.Nodes[0].Start(t)
	_, err := c.Client(t).Acquire(t.Context(), "/job")
	require.NoError(t, err)
	for _, line := range []string{
		"backup save " + c.Data + "/backup", "passwords issue ci", "acl allow operator / admin", "members add n2 127.0.0.1:1",
		"release /job --force --now", "policy / --queue priority", "routes init all",
	} {
		code, output := c.Run(t, strings.Fields(line)...)
		assert.Equal(t, 77, code, "%s: %s", line, output)
	}
	assert.Contains(t, clientScript(t, c.Data, "lockstepd serve --check --config "+c.Layout().NodeConfigPath("n1")), "operators is empty")
}

func TestCheckWarnsOfUnusableNames(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	check := func(flags string) string {
		return clientScript(t, c.Data, "lockstepd serve --check --config "+c.Layout().NodeConfigPath("n1")+" "+flags)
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
