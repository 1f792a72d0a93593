package redistest

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// Fail each node in turn, to cover both the leader and every client's node.
func TestCountingThroughSentinels(t *testing.T) {
	for name, begin := range map[string]func(*testing.T, *cluster, *server) func(){"killed": kill, "partition": cutOff, "frozen": freeze} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, access := startAsSentinels(t)
			w := startWorkers(t, access.libraries())
			w.awaitProgress(t, "before the faults")
			for _, victim := range c.servers {
				heal, began := begin(t, c, victim), time.Now()
				w.awaitProgress(t, "while "+victim.name+" is "+name)
				t.Logf("all counters have advanced %.1f s after %s was %s", time.Since(began).Seconds(), victim.name, name)
				heal()
				c.awaitReadiness(t)
				w.awaitProgress(t, "after the return of "+victim.name)
			}
			for _, r := range w.finish() {
				t.Logf("%s: %d increments, %d lost, %d errors", r.library, r.increments, r.lost, r.errors)
				assert.Zero(t, r.lost, r.library)
			}
		})
	}
}

// sentinelAccess holds the connection settings for the principal "shop".
type sentinelAccess struct {
	addresses        []string
	caFile, password string
}

// startAsSentinels starts nodes that require TLS and a password.
func startAsSentinels(t *testing.T) (*cluster, sentinelAccess) {
	var access sentinelAccess
	nodes := harness.StartCluster(t, harness.Options{
		Redis: true, Relayed: true, OwnHosts: true, Serve: []string{"--redis-anonymous=", "--redis-plain=false"},
		Before: func(c *harness.Cluster) {
			for _, n := range c.Nodes {
				access.addresses = append(access.addresses, n.Redis)
			}
			for _, n := range c.Nodes {
				file := c.Layout().NodeConfigPath(n.Name)
				config, err := os.ReadFile(file)
				require.NoError(t, err)
				config = fmt.Appendf(config, "redis:\n  sentinels: [%s]\n", strings.Join(access.addresses, ", "))
				require.NoError(t, os.WriteFile(file, config, 0o600))
			}
		},
	})
	code, output := nodes.Run(t, "passwords", "issue", "shop")
	require.Zero(t, code, output)
	access.password = regexp.MustCompile(`lockstep_\w+`).FindString(output)
	access.caFile = filepath.Join(nodes.Layout().NodeDir("n1"), "ca.pem")
	return clusterOf(t, nodes), access
}

func (a sentinelAccess) libraries() []library {
	args := append([]string{a.caFile, a.password}, a.addresses...)
	return []library{
		{"redis-py", program("/usr/bin/python3", append([]string{"locks.py"}, args...)...)},
		{"ioredis", program("node", append([]string{"sentinel.mjs", "ioredis"}, args...)...)},
		{"node-redis", program("node", append([]string{"sentinel.mjs", "node-redis"}, args...)...)},
		{"go-redis", func(t *testing.T) newLock { return startRedislock(t, func() *redis.Client { return a.goRedis(t) }) }},
	}
}

func (a sentinelAccess) goRedis(t *testing.T) *redis.Client {
	ca, err := os.ReadFile(a.caFile)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	// go-redis drops an unresponsive Sentinel only if all connection attempts fail within one DialTimeout.
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 2 * time.Second}, Config: &tls.Config{RootCAs: roots}}
	c := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "mymaster", SentinelAddrs: slices.Clone(a.addresses),
		Password: a.password, SentinelPassword: a.password,
		Dialer: dialer.DialContext, DialerRetries: 1, DialTimeout: 30 * time.Second, ReadTimeout: 3 * time.Second,
	})
	t.Cleanup(func() { c.Close() })
	return c
}
