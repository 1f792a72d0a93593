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
func TestMutualExclusionWithSentinelDiscovery(t *testing.T) {
	for name, inject := range map[string]func(*testing.T, *serviceCluster,
		*clusterServer) func(){"killed": killServer, "partition": partitionServer, "frozen": freezeServer} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, access := startLockstepAsSentinels(t)
			w := startWorkers(t, append(access.libraries(), access.jedisLibraries(t)...))
			w.awaitProgress(t, "before the faults")
			for _, victim := range c.servers {
				heal, began := inject(t, c, victim), time.Now()
				w.awaitProgress(t, "while "+victim.name+" is "+name)
				t.Logf("all counters have advanced %.1f s after %s was %s", time.Since(began).Seconds(), victim.name, name)
				heal()
				c.awaitReadiness(t)
				w.awaitProgress(t, "after the return of "+victim.name)
			}
			for _, r := range w.stopAndCollectResults() {
				t.Logf("%s: %d increments, %d lost, %d errors", r.library, r.incrementCount, r.lostIncrements, r.errorCount)
				assert.Zero(t, r.lostIncrements, r.library)
			}
		})
	}
}

type sentinelConnConfig struct {
	addresses        []string
	caFile, password string
}

// startLockstepAsSentinels starts nodes that require TLS and a password.
func startLockstepAsSentinels(t *testing.T) (*serviceCluster, sentinelConnConfig) {
	var access sentinelConnConfig
	nodes := harness.StartCluster(t, harness.Options{
		EnableRedis: true, UseRelay: true, SeparateIPs: true, ServeArgs: []string{"--redis-anonymous=", "--redis-plain=false"},
		BeforeStart: func(c *harness.Cluster) {
			for _, n := range c.Nodes {
				access.addresses = append(access.addresses, n.RedisAddress)
			}
			for _, n := range c.Nodes {
				file := c.FileLayout().NodeConfigPath(n.Name)
				config, err := os.ReadFile(file)
				require.NoError(t, err)
				config = fmt.Appendf(config, "redis:\n  sentinels: [%s]\n", strings.Join(access.addresses, ", "))
				require.NoError(t, os.WriteFile(file, config, 0o600))
			}
		},
	})
	code, output := nodes.RunCLI(t, "passwords", "issue", "shop")
	require.Zero(t, code, output)
	access.password = regexp.MustCompile(`lockstep_\w+`).FindString(output)
	access.caFile = filepath.Join(nodes.FileLayout().NodeDir("n1"), "ca.pem")
	return wrapLockstepCluster(t, nodes), access
}

func (s sentinelConnConfig) libraries() []lockLibrary {
	args := append([]string{s.caFile, s.password}, s.addresses...)
	return []lockLibrary{
		{"redis-py", subprocessLibrary("python3", append([]string{"locks.py"}, args...)...)},
		{"ioredis", subprocessLibrary("node", append([]string{"sentinel.mjs", "ioredis"}, args...)...)},
		{"node-redis", subprocessLibrary("node", append([]string{"sentinel.mjs", "node-redis"}, args...)...)},
		{"go-redis", func(t *testing.T) lockFactory {
			return startRedislock(t, func() *redis.Client { return s.newGoRedisClient(t) })
		}},
	}
}

// jedisLibraries returns nothing without Maven.
func (s sentinelConnConfig) jedisLibraries(t *testing.T) []lockLibrary {
	if !hasMaven() {
		return nil
	}
	args := javaArgs(t, "jedis",
		"--spring.data.redis.sentinel.master=mymaster", "--spring.data.redis.sentinel.nodes="+strings.Join(s.addresses, ","),
		"--spring.data.redis.password="+s.password, "--spring.data.redis.sentinel.password="+s.password,
		"--spring.data.redis.ssl.bundle=lockstep", "--spring.ssl.bundle.pem.lockstep.truststore.certificate=file:"+s.caFile)
	return []lockLibrary{{"shedlock-safe/jedis", subprocessLibrary("java", args...)}}
}

func (s sentinelConnConfig) newGoRedisClient(t *testing.T) *redis.Client {
	ca, err := os.ReadFile(s.caFile)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	// go-redis drops an unresponsive Sentinel only if all connection attempts fail within one DialTimeout.
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 2 * time.Second}, Config: &tls.Config{RootCAs: roots}}
	c := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "mymaster", SentinelAddrs: slices.Clone(s.addresses),
		Password: s.password, SentinelPassword: s.password,
		Dialer: dialer.DialContext, DialerRetries: 1, DialTimeout: 30 * time.Second, ReadTimeout: 3 * time.Second,
	})
	t.Cleanup(func() { c.Close() })
	return c
}
