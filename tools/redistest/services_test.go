package redistest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/process/relay"
	"lockstep/e2e/harness"
)

// failureDetectionTimeout is the failure detection timeout for both systems. Sentinel's default is 30 s.
const failureDetectionTimeout = time.Second

const sentinelRelayName = "sentinels"

type lockService struct {
	name              string
	mustNotLoseWrites bool
	start             func(*testing.T) *serviceCluster
}

var (
	lockstepService      = lockService{name: "Lockstep", mustNotLoseWrites: true, start: startLockstep}
	redisSentinelService = lockService{name: "Redis", start: startRedis}
)

// serviceCluster is a running system whose servers communicate through the relay. The relay adds no
// latency by default.
type serviceCluster struct {
	servers []*clusterServer
	relay   *relay.Relay
	// leaderIndex returns the leader's index in servers.
	leaderIndex func() int
	// writableAddresses returns the addresses that currently accept writes.
	writableAddresses func() []string
}

type clusterServer struct {
	// address is the client address, which bypasses the relay.
	name, address string
	process       *harness.Process
	restart       func()
}

func (c *serviceCluster) serverNames() (names []string) {
	for _, s := range c.servers {
		names = append(names, s.name)
	}
	return names
}

// startLockstep starts three nodes. Clients are spread across them, so a fault affects both direct and
// forwarded requests.
func startLockstep(t *testing.T) *serviceCluster {
	return wrapLockstepCluster(t, harness.StartCluster(t, harness.Options{EnableRedis: true, UseRelay: true, SeparateIPs: true}))
}

func wrapLockstepCluster(t *testing.T, nodes *harness.Cluster) *serviceCluster {
	c := &serviceCluster{relay: nodes.Relay, leaderIndex: func() int { return slices.Index(nodes.Nodes, nodes.WaitLeader(t)) }}
	for _, n := range nodes.Nodes {
		c.servers = append(c.servers, &clusterServer{name: n.Name, address: n.RedisAddress, process: n.Process, restart: func() { n.Start(t) }})
	}
	health := &http.Client{Timeout: failureDetectionTimeout}
	c.writableAddresses = func() (ready []string) {
		for _, n := range nodes.Nodes {
			if response, err := health.Get("http://" + n.AdminAddress + "/readyz"); err == nil {
				response.Body.Close()
				if response.StatusCode == http.StatusOK {
					ready = append(ready, n.RedisAddress)
				}
			}
		}
		return ready
	}
	c.awaitReadiness(t)
	return c
}

func (c *serviceCluster) awaitReadiness(t *testing.T) {
	t.Helper()
	harness.Eventually(t, "readiness of all nodes", func() bool { return len(c.writableAddresses()) == len(c.servers) })
}

// startRedis starts a master, a replica and three Sentinels. Like Lockstep, the servers fsync every write.
func startRedis(t *testing.T) *serviceCluster {
	c := &serviceCluster{relay: relay.New(relay.LinkQuality{}, rand.New(rand.NewPCG(1, 0)))}
	t.Cleanup(c.relay.Close)
	c.relay.RegisterProcess(sentinelRelayName, netip.MustParseAddr("127.0.0.1"))
	master := c.startRedisServer(t, "master", "")
	ports := []string{master, c.startRedisServer(t, "replica", "replicaof 127.0.0.1 "+master)}
	awaitRedisInfo(t, c.servers[1].address, "master_link_status:up")
	sentinel := startSentinels(t, master)
	c.leaderIndex = func() int {
		if found := sentinel.GetMasterAddrByName(t.Context(), "locks").Val(); len(found) == 2 {
			return slices.Index(ports, found[1])
		}
		return -1
	}
	c.writableAddresses = func() []string {
		if i := c.leaderIndex(); i >= 0 {
			return []string{c.servers[i].address}
		}
		return nil
	}
	return c
}

// startRedisServer starts a server and returns its relay port.
func (c *serviceCluster) startRedisServer(t *testing.T, name, more string) string {
	front, own := harness.FreeAddress(t), harness.SeparateIPAddress(t, c.relay, name, len(c.servers))
	require.NoError(t, c.relay.StartProxy(name, front, own.String()))
	command := redisCommand(t, fmt.Sprintf(`bind %s
		bind-source-addr %[1]s
		port %d
		replica-announce-ip 127.0.0.1
		replica-announce-port %s
		repl-diskless-sync no
		appendonly yes
		appendfsync always
		%s`, own.Addr(), own.Port(), portOf(front), more))
	s := &clusterServer{
		name: name, address: own.String(), process: harness.StartProcess(t, command), restart: func() { harness.StartProcess(t, command) },
	}
	c.servers = append(c.servers, s)
	awaitRedisInfo(t, s.address, "loading:0")
	return portOf(front)
}

func startSentinels(t *testing.T, master string) *redis.SentinelClient {
	addresses := []string{harness.FreeAddress(t), harness.FreeAddress(t), harness.FreeAddress(t)}
	for _, address := range addresses {
		harness.StartProcess(t, redisCommand(t, fmt.Sprintf(`bind 127.0.0.1
			port %s
			sentinel monitor locks 127.0.0.1 %s 2
			sentinel down-after-milliseconds locks %d
			sentinel failover-timeout locks 5000`, portOf(address), master, failureDetectionTimeout.Milliseconds()), "--sentinel"))
	}
	for _, address := range addresses {
		awaitRedisInfo(t, address, "slaves=1,sentinels=3")
	}
	first := redis.NewSentinelClient(&redis.Options{Addr: addresses[0]})
	t.Cleanup(func() { first.Close() })
	return first
}

func redisCommand(t *testing.T, config string, args ...string) harness.Command {
	file := filepath.Join(t.TempDir(), "redis.conf")
	require.NoError(t, os.WriteFile(file, []byte(config+"\n"), 0o600))
	return harness.Command{Path: mustFindBinary(t, "redis-server"), Args: append([]string{file}, args...), Dir: filepath.Dir(file)}
}

func awaitRedisInfo(t *testing.T, address, text string) {
	t.Helper()
	c := redis.NewClient(&redis.Options{Addr: address})
	defer c.Close()
	harness.Eventually(t, text+" at "+address, func() bool { return strings.Contains(c.Info(t.Context()).Val(), text) })
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }
