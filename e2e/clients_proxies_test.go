//go:build unix

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/e2e/conformance"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const nginxConfigTemplate = `daemon off; master_process off; pid nginx.pid; events {}
http { access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t; %s }`

// startProxy runs haproxy or nginx with a configuration from docs/deploy/networking.md, and returns its address.
func startProxy(t *testing.T, c *harness.Cluster, dir, name, config string) string {
	t.Helper()
	address, args := harness.FreeAddress(t), []string{"-db", "-n", "200", "-f", "config"}
	if name == "nginx" {
		config, args = fmt.Sprintf(nginxConfigTemplate, config), []string{"-e", "stderr", "-p", dir, "-c", "config"}
	}
	terms := []string{
		" :443", " " + address, " 443", " " + address, "/etc/lockstep/ca.pem", c.DataDir + "/client/ca.pem", "/etc/lockstep", dir,
	}
	for _, n := range c.Nodes {
		terms = append(terms, n.Name+".example.com:7411", n.Address)
	}
	require.NoError(t, os.WriteFile(dir+"/config", []byte(strings.NewReplacer(terms...).Replace(config)), 0o600))
	p := harness.StartProcess(t, harness.Command{Path: testenv.FindBinaryOrSkip(t, "/usr/sbin/"+name), Args: args, Dir: dir})
	t.Cleanup(func() { t.Log(p.Output()) })
	awaitListener(t, address)
	return address
}

// proxiedClientEnv returns the environment for a client behind a TLS-terminating proxy. The last
// variable is the password.
func proxiedClientEnv(t *testing.T, c *harness.Cluster, address, ca string) []string {
	t.Helper()
	password, _, err := admin.New(c.NewClient(t)).IssuePassword(t.Context(), "web", "", admin.PasswordLimits{})
	require.NoError(t, err)
	return []string{
		"LOCKSTEP_ENDPOINTS=" + address, "LOCKSTEP_SERVER_NAME=example.com", "LOCKSTEP_ONLY_ENDPOINTS=true", "LOCKSTEP_CA=" + ca,
		"LOCKSTEP_PASSWORD=" + password,
	}
}

func testClientsBehindProxies(t *testing.T, all []installedClient) {
	t.Helper()
	for _, name := range []string{"haproxy", "nginx"} {
		t.Run(name, func(t *testing.T) {
			c, dir := harness.StartCluster(t, harness.Options{}), t.TempDir()
			runBashScript(t, dir, `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy -out ca.pem \
				-addext subjectAltName=DNS:example.com,IP:127.0.0.1 -keyout key.pem; cat ca.pem key.pem > proxy.pem`)
			config := docCodeBlockAfter(t, "../docs/deploy/networking.md", "```"+name)
			if name == "nginx" { // by default, it drops the Upgrade header
				address := startProxy(t, c, dir, name, strings.Replace(config, "proxy_set_header Upgrade $http_upgrade;", "", 1))
				for _, l := range all {
					p := l.startProgram(t, "", proxiedClientEnv(t, c, address, dir+"/ca.pem"), "app", "hold", "/blocked", "30")
					require.Contains(t, p.WaitLineWithPrefix(t, "failed ConfigError"), "forward the Upgrade header")
				}
				java := conformance.Java.StartDriver(t, proxiedClientEnv(t, c, address, dir+"/ca.pem")...).OpenClient(t, "")
				require.Contains(t, java.StartCall("lock /blocked").Expect("error ConfigError"), "forward the Upgrade header")
			}
			env := proxiedClientEnv(t, c, startProxy(t, c, dir, name, config), dir+"/ca.pem")

			observer := c.NewClient(t)
			_, err := observer.Acquire(t.Context(), "/job")
			require.NoError(t, err)
			curl := harness.StartProcess(t, harness.Command{Path: "/bin/sh", Env: env, Args: []string{"-c", `exec curl -sS --cacert "$LOCKSTEP_CA" \
				-u ":$LOCKSTEP_PASSWORD" "https://$LOCKSTEP_ENDPOINTS/lockstep.v1.LeaseService/Acquire" -d '{"path": "/job", "waitMs": -1}'`}})
			harness.Eventually(t, "a waiter", func() bool { return len(listWaiterIDs(t, observer, "/job")) == 1 })
			curl.Kill(t)
			harness.Eventually(t, "its withdrawal", func() bool { return len(listWaiterIDs(t, observer, "/job")) == 0 })

			java := conformance.Java.StartDriver(t, env...).OpenClient(t, "ttl=30")
			holder, waiter := java.MustAcquire("lock /java"), java.StartCall("lock /java")
			runCounterWithLeaderKills(t, c, env, []installedClient{all[0], all[0], all[1], all[1], all[1], all[0]}, 50)
			holder.Release()
			waiter.WaitHeld().Release()
		})
	}
}

// The proxy passes TLS through to the followers for a single server name. The client must not bypass
// it to reach the leader.
func TestGoClientDoesNotBypassIngress(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "needs HAProxy")
	c := harness.StartCluster(t, harness.Options{BeforeStart: func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			runBashScript(t, c.FileLayout().NodeDir(n.Name), "lockstepd certs renew . --host locks.example.com --ca-dir "+c.FileLayout().CADir())
		}
	}})
	leader := c.WaitLeader(t)
	followers := c.Followers(leader)
	address := startProxy(t, c, t.TempDir(), "haproxy", `listen ingress
  bind :443
  source 127.8.0.1
  tcp-request inspect-delay 5s
  tcp-request content reject unless { req.ssl_sni locks.example.com }
  server a `+followers[0].Address+"\n  server b "+followers[1].Address+"\n")
	options := []client.Option{client.WithEndpoints(address), client.WithServerName("locks.example.com"), client.WithOnlyEndpoints()}
	own, err := client.Open(t.Context(), append(options, client.WithDataDir(c.DataDir))...)
	require.NoError(t, err)
	defer own.Close()
	for round := range 6 {
		_, err := own.NewSession(t.Context())
		require.NoError(t, err)
		runBashScript(t, c.DataDir+"/client", `export LOCKSTEP_CA=$(< ca.pem) LOCKSTEP_CERT=$(< client.pem) LOCKSTEP_KEY=$(< client-key.pem)
			LOCKSTEP_SERVER_NAME=locks.example.com LOCKSTEP_ONLY_ENDPOINTS=true lockstep lock /command --endpoints `+address+" -- true")
		if round == 2 {
			leader.Kill(t)
		}
	}
	sessions := queryAuditHistory(t, c, "--action", "session-opened").Records
	require.GreaterOrEqual(t, len(sessions), 6)
	for _, r := range sessions {
		require.Regexp(t, `^127\.8\.0\.1`, r.Address)
	}
}
