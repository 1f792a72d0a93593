//go:build unix

package e2e

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// dialRedis connects to a Redis port, using TLS if cfg is non-nil. The returned function sends a
// command and returns the first line of the reply, or "" if the connection is closed.
func dialRedis(t testing.TB, address string, cfg *tls.Config) func(command string) string {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	if cfg != nil {
		conn = tls.Client(conn, cfg)
	}
	in := bufio.NewReader(conn)
	return func(command string) string {
		_, _ = io.WriteString(conn, command+"\r\n")
		line, _ := in.ReadString('\n')
		return strings.TrimSpace(line)
	}
}

func TestRedisPortAuthAndCLIVisibility(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{
		EnableRedis: true, ServeArgs: []string{"--redis-anonymous=", "--redis-plain=false", "--redis-tls12"},
	})
	run, follower := newCLIRunner(t, c), c.Followers(c.WaitLeader(t))[0]
	password := regexp.MustCompile(`lockstep_\w+`).FindString(run(0, "passwords issue ci"))
	own, err := c.Credentials()
	require.NoError(t, err)
	bare := own.ClientTLS("")
	bare.NextProtos, bare.Certificates, bare.GetClientCertificate = nil, nil, nil
	bare.MinVersion, bare.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	ci, operator := dialRedis(t, follower.RedisAddress, bare), dialRedis(t, follower.RedisAddress, own.ClientTLS("any"))

	assert.Regexp(t, "^-ERR .*requires TLS: use rediss://", dialRedis(t, follower.RedisAddress, nil)("PING"))
	assert.Regexp(t, "^-NOAUTH", ci("SET job hidden NX"))
	require.Equal(t, "+OK", ci("AUTH "+password))
	require.Equal(t, "+OK", operator("SET other hidden"))
	require.Equal(t, "+OK", ci("SET job hidden NX PX 600000"))

	shows := func(line, want string) {
		t.Helper()
		assert.Regexp(t, want, run(0, line))
		assert.NotContains(t, run(0, line+" -o json"), "hidden")
	}
	shows("locks", `/redis/0/job +HELD +exclusive +lease \d+ \(redis`)
	shows("sessions", `(?s)redis.* operator +none.*redis.* ci +10m`)
	shows("explain /redis/0/job", "principal ci")
	watch := c.StartCLI(t, "watch", "/redis", "--listing")
	harness.Eventually(t, "the listing", func() bool { return containsAll(watch.Output(), "/redis/0/job") })
	assert.Equal(t, ":1", ci("PERSIST job"))
	assert.Equal(t, ":1", ci("DEL job"))
	run(0, "release /redis/0/other --force --now")
	assert.Equal(t, ":0", operator("EXISTS other"))
	harness.Eventually(t, "the end of the key", func() bool { return containsAll(watch.Output(), "grant ended") })
	assert.Regexp(t, "extended .* ends when released", watch.Output())
	assert.NotContains(t, watch.Output(), "hidden")
	harness.Eventually(t, "the audit log is written", func() bool { return strings.Contains(run(0, "history"), "broken") })
	shows("history /redis/0/job", "key-dropped.* via "+follower.Name+": by ci")
	assert.NotContains(t, run(0, "explain /redis/0/job"), "Recent revocations")

	run(0, "passwords revoke "+password)
	harness.Eventually(t, "the connection ends", func() bool { return ci("PING") == "" })
	assert.Regexp(t, "^-WRONGPASS", dialRedis(t, follower.RedisAddress, bare)("AUTH "+password))

	follower.Process.Signal(t, syscall.SIGTERM)
	assert.Zero(t, follower.Process.Wait(t), "an idle client does not keep the node")
}
