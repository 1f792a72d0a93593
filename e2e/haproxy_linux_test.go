package e2e

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// The client's original address is used for access checks and audit records, even when a follower
// relays the request.
func TestHAProxyForwardsClientAddress(t *testing.T) {
	t.Parallel()
	const program = "/usr/sbin/haproxy"
	testenv.SkipIfShort(t, "needs HAProxy")
	testenv.FindBinaryOrSkip(t, program)
	c := harness.StartCluster(t, harness.Options{
		EnableRedis: true, ServeArgs: []string{"--redis-anonymous=", "--proxy-from=127.8.0.1", "--redis-from=127.8.1.0/24"},
	})
	follower, config := c.Followers(c.WaitLeader(t))[0], filepath.Join(t.TempDir(), "haproxy.cfg")
	password := regexp.MustCompile(`lockstep_\w+`).FindString(newCLIRunner(t, c)(0, "passwords issue ci"))
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, `defaults
  source 127.8.0.1
listen http
  bind fd@3
  server n %s send-proxy-v2 check
listen redis
  bind fd@4
  server n %s send-proxy check
`, follower.Address, follower.RedisAddress), 0o600))
	proxy := exec.CommandContext(t.Context(), program, "-db", "-n", "100", "-f", config)
	listen := func() string {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		defer l.Close()
		file, err := l.File()
		require.NoError(t, err)
		proxy.ExtraFiles = append(proxy.ExtraFiles, file)
		return l.Addr().String()
	}
	web, redis := listen(), listen()
	require.NoError(t, proxy.Start())
	t.Cleanup(func() { _ = proxy.Wait() })
	for _, file := range proxy.ExtraFiles {
		file.Close()
	}
	send := func(from, to, request string) string {
		conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", to)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		if to == web {
			conn = tls.Client(conn, gatewayTLSConfig(""))
		}
		_, _ = io.WriteString(conn, request)
		return fmt.Sprint(bufio.NewReader(conn).ReadString('\n'))
	}
	assert.Contains(t, send("127.8.2.1", redis, "PING\r\n"), "does not accept connections from your address")
	require.Contains(t, send("127.8.1.2", redis, "AUTH "+password+"\r\nSET k v\r\n"), "+OK")
	require.Contains(t, send("127.8.1.3", web,
		"LOCK /state HTTP/1.1\r\nHost: n\r\nAuthorization: Bearer "+password+"\r\nContent-Length: 10\r\n\r\n"+`{"ID":"1"}`), " 200 ")
	harness.Eventually(t, "both records", func() bool { return len(queryAuditHistory(t, c, "--action", "granted").Records) == 2 })
	for _, r := range queryAuditHistory(t, c, "--action", "granted").Records {
		assert.Regexp(t, map[bool]string{true: `^127\.8\.1\.3`, false: `^127\.8\.1\.2`}[r.Path == "/state/#state"], r.Address)
		assert.Regexp(t, `^password:\w+$`, r.Credential)
	}
}
