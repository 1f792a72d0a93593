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

// downAfter is the failure detection timeout for both systems. Sentinel's default is 30 s.
const downAfter = time.Second

// sentinels is the relay name shared by all Sentinels.
const sentinels = "sentinels"

type service struct {
	name string
	// safe is set if a lost increment fails the test.
	safe  bool
	start func(*testing.T) *cluster
}

var (
	lockstep          = service{name: "Lockstep", safe: true, start: startLockstep}
	redisWithSentinel = service{name: "Redis", start: startRedis}
)

// cluster is a running system whose servers communicate through the relay. The relay adds no latency by default.
type cluster struct {
	servers []*server
	relay   *relay.Relay
	// leader returns the leader's index in servers.
	leader func() int
	// writable returns the addresses that currently accept writes.
	writable func() []string
}

type server struct {
	// address is the client address, which bypasses the relay.
	name, address string
	process       *harness.Process
	restart       func()
}

func (c *cluster) names() (names []string) {
	for _, s := range c.servers {
		names = append(names, s.name)
	}
	return names
}

// startLockstep starts three nodes. Clients are spread across them, so a fault affects both direct and
// forwarded requests.
func startLockstep(t *testing.T) *cluster {
	return clusterOf(t, harness.StartCluster(t, harness.Options{Redis: true, Relayed: true, OwnHosts: true}))
}

func clusterOf(t *testing.T, nodes *harness.Cluster) *cluster {
	c := &cluster{relay: nodes.Relay, leader: func() int { return slices.Index(nodes.Nodes, nodes.WaitLeader(t)) }}
	for _, n := range nodes.Nodes {
		c.servers = append(c.servers, &server{name: n.Name, address: n.Redis, process: n.Process, restart: func() { n.Start(t) }})
	}
	health := &http.Client{Timeout: downAfter}
	c.writable = func() (ready []string) {
		for _, n := range nodes.Nodes {
			if answer, err := health.Get("http://" + n.Admin + "/readyz"); err == nil {
				answer.Body.Close()
				if answer.StatusCode == http.StatusOK {
					ready = append(ready, n.Redis)
				}
			}
		}
		return ready
	}
	c.awaitReadiness(t)
	return c
}

func (c *cluster) awaitReadiness(t *testing.T) {
	t.Helper()
	harness.Eventually(t, "readiness of all nodes", func() bool { return len(c.writable()) == len(c.servers) })
}

// startRedis starts a master, a replica and three Sentinels. Like Lockstep, the servers fsync every write.
func startRedis(t *testing.T) *cluster {
	c := &cluster{relay: relay.New(relay.LinkQuality{}, rand.New(rand.NewPCG(1, 0)))}
	t.Cleanup(c.relay.Close)
	c.relay.RegisterProcess(sentinels, netip.MustParseAddr("127.0.0.1"))
	master := c.addRedis(t, "master", "")
	ports := []string{master, c.addRedis(t, "replica", "replicaof 127.0.0.1 "+master)}
	awaitInfo(t, c.servers[1].address, "master_link_status:up")
	sentinel := startSentinels(t, master)
	c.leader = func() int {
		if found := sentinel.GetMasterAddrByName(t.Context(), "locks").Val(); len(found) == 2 {
			return slices.Index(ports, found[1])
		}
		return -1
	}
	c.writable = func() []string {
		if i := c.leader(); i >= 0 {
			return []string{c.servers[i].address}
		}
		return nil
	}
	return c
}

// addRedis starts a server and returns its relay port.
func (c *cluster) addRedis(t *testing.T, name, more string) string {
	front, own := harness.FreeAddress(t), harness.OwnHost(t, c.relay, name, len(c.servers))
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
	s := &server{name: name, address: own.String(), process: harness.Start(t, command), restart: func() { harness.Start(t, command) }}
	c.servers = append(c.servers, s)
	awaitInfo(t, s.address, "loading:0")
	return portOf(front)
}

func startSentinels(t *testing.T, master string) *redis.SentinelClient {
	addresses := []string{harness.FreeAddress(t), harness.FreeAddress(t), harness.FreeAddress(t)}
	for _, address := range addresses {
		harness.Start(t, redisCommand(t, fmt.Sprintf(`bind 127.0.0.1
			port %s
			sentinel monitor locks 127.0.0.1 %s 2
			sentinel down-after-milliseconds locks %d
			sentinel failover-timeout locks 5000`, portOf(address), master, downAfter.Milliseconds()), "--sentinel"))
	}
	for _, address := range addresses {
		awaitInfo(t, address, "slaves=1,sentinels=3")
	}
	first := redis.NewSentinelClient(&redis.Options{Addr: addresses[0]})
	t.Cleanup(func() { first.Close() })
	return first
}

func redisCommand(t *testing.T, config string, args ...string) harness.Command {
	file := filepath.Join(t.TempDir(), "redis.conf")
	require.NoError(t, os.WriteFile(file, []byte(config+"\n"), 0o600))
	return harness.Command{Path: find(t, "redis-server"), Args: append([]string{file}, args...), Dir: filepath.Dir(file)}
}

func awaitInfo(t *testing.T, address, text string) {
	t.Helper()
	c := redis.NewClient(&redis.Options{Addr: address})
	defer c.Close()
	harness.Eventually(t, text+" at "+address, func() bool { return strings.Contains(c.Info(t.Context()).Val(), text) })
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }
