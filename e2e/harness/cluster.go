//go:build unix

package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/chaos/process/relay"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/localcluster"
	"lockstep/internal/logpos"
	"lockstep/transport/certs"
)

const (
	// waitTimeout is how long to wait for the cluster to reach an expected state.
	waitTimeout = 30 * time.Second
	// statusTimeout is the timeout for a status request. It allows for the time that a node spends
	// trying to reach a quorum.
	statusTimeout = 4 * time.Second
	pollInterval  = 20 * time.Millisecond
)

// Options configure a cluster.
type Options struct {
	// NodeCount is the number of nodes; 0 means three.
	NodeCount int
	// UseRelay sends all traffic to each node through a relay.
	UseRelay bool
	// SeparateIPs gives each node its own IP address, so that the relay or a firewall can partition
	// it. It needs Linux.
	SeparateIPs bool
	// EnableRedis enables the Redis listener, with and without TLS. Unauthenticated clients act as
	// localcluster.ClientPrincipal.
	EnableRedis bool
	// ServeArgs lists extra command-line arguments for each node.
	ServeArgs []string
	// ClusterName is described at localcluster.Layout. If CASourceCluster is set, both clusters share a CA.
	ClusterName     string
	CASourceCluster *Cluster
	// BeforeStart, if not nil, is called before the nodes start.
	BeforeStart func(*Cluster)
}

// Cluster is a cluster of real nodes with their files in a temporary directory.
type Cluster struct {
	DataDir string
	Nodes   []*Node
	// Relay is nil unless Options.UseRelay is set.
	Relay   *relay.Relay
	options Options
	// statusClient is a sessionless client for status requests.
	statusClient *client.Client
}

// Node is one node of a cluster.
type Node struct {
	Name string
	// Address is the advertised address. In a relayed cluster it points to the relay.
	Address string
	// ListenAddress is the node's actual listen address in a relayed cluster.
	ListenAddress string
	// AdminAddress is the address of the node's admin HTTP server.
	AdminAddress string
	// RedisAddress is the Redis listener address, if Options.EnableRedis is set.
	RedisAddress string
	// Process is the running node process, or the last one.
	Process *Process
	// CommandPrefix is a command that runs the node in another environment, such as a namespace. If it is
	// empty, the node runs in the test's environment.
	CommandPrefix []string
	// Binary is the path of the lockstepd that Start runs. If it is empty, Start runs the build under test.
	Binary string

	args []string
}

// StartCluster starts a cluster and waits until it is healthy.
func StartCluster(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{DataDir: t.TempDir(), options: o}
	plan, err := c.writeFiles(t)
	require.NoError(t, err)
	if o.EnableRedis {
		require.NoError(t, c.FileLayout().AssignRedisAddresses(plan, netip.MustParseAddrPort("127.0.0.1:0")))
	}
	if o.UseRelay {
		c.Relay = relay.New(relay.LinkQuality{}, rand.New(rand.NewPCG(1, 0)))
		t.Cleanup(c.Relay.Close)
		c.Relay.RegisterProcess("anybody", netip.MustParseAddr("127.0.0.1"))
	}
	for i, m := range plan.Members {
		n := &Node{
			Name: m.Node, Address: m.Address, AdminAddress: m.AdminAddress, RedisAddress: m.RedisAddress, args: c.FileLayout().ServeArgs(m.Node),
		}
		if o.UseRelay {
			n.ListenAddress = FreeAddress(t)
			if o.SeparateIPs {
				n.ListenAddress = SeparateIPAddress(t, c.Relay, n.Name, i).String()
			}
			// A child forked by another test may have inherited the socket used to probe this port. Wait for
			// its exec to close the socket.
			Eventually(t, "the port "+m.Address, func() bool {
				err = c.Relay.StartProxy(n.Name, m.Address, n.ListenAddress)
				return !errors.Is(err, syscall.EADDRINUSE)
			})
			require.NoError(t, err)
			n.args = append(n.args, "--listen", n.ListenAddress, "--advertise", m.Address)
		}
		if o.EnableRedis {
			n.args = append(n.args, localcluster.RedisFlags(n.RedisAddress, localcluster.ClientPrincipal)...)
		}
		n.args = append(n.args, o.ServeArgs...)
		c.Nodes = append(c.Nodes, n)
	}
	t.Cleanup(func() { c.logOutputOnFailure(t) })
	if o.BeforeStart != nil {
		o.BeforeStart(c)
	}
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.statusClient = c.NewClient(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := admin.New(c.statusClient).InitCluster(ctx); !errors.Is(err, client.ReasonClusterExists) { // BeforeStart may install data
		require.NoError(t, err)
	}
	c.WaitLeader(t)
	c.WaitCaughtUp(t, c.Nodes...)
	return c
}

func (c *Cluster) writeFiles(t testing.TB) (*localcluster.Topology, error) {
	t.Helper()
	if !c.options.SeparateIPs || c.options.UseRelay {
		return c.FileLayout().Prepare(c.options.NodeCount, NextPortRange())
	}
	_, plan := WriteClusterFiles(t, t.TempDir(), c.options.NodeCount)
	for i, m := range plan.Members {
		plan.Members[i].Address = fmt.Sprintf("127.0.0.%d:%d", 2+i, netip.MustParseAddrPort(m.Address).Port())
	}
	return plan, c.FileLayout().WriteFiles(plan)
}

// WriteClusterFiles writes the cluster files to dir without starting any nodes.
func WriteClusterFiles(t testing.TB, dir string, nodes int) (localcluster.DirLayout, *localcluster.Topology) {
	t.Helper()
	layout := localcluster.DirLayout{RootDir: dir}
	plan, err := layout.Prepare(nodes, NextPortRange())
	require.NoError(t, err)
	return layout, plan
}

// FileLayout returns the cluster's file layout.
func (c *Cluster) FileLayout() localcluster.DirLayout {
	layout := localcluster.DirLayout{RootDir: c.DataDir, ClusterName: c.options.ClusterName, StartTokensAtOne: true}
	if c.options.CASourceCluster != nil {
		layout.SharedCADir = c.options.CASourceCluster.FileLayout().CADir()
	}
	return layout
}

// Credentials returns the client credentials for the cluster.
func (c *Cluster) Credentials() (*certs.Credentials, error) {
	return c.FileLayout().LoadClientCredentials()
}

// NewSpareNode creates a node with no initial member list, without starting it.
func (c *Cluster) NewSpareNode(t testing.TB) *Node {
	t.Helper()
	n := &Node{Name: fmt.Sprintf("%s%d", cmp.Or(c.options.ClusterName, "n"), len(c.Nodes)+1), Address: FreeAddress(t)}
	n.args = c.FileLayout().ServeArgs(n.Name, c.options.ServeArgs...)
	p := StartProcess(t, Command{Path: BinaryPath(t, "lockstepd"), Args: []string{
		"certs", "node", n.Name, "--ca-dir", c.FileLayout().CADir(), "--dir", c.FileLayout().NodeDir(n.Name), "--host", "127.0.0.1",
	}})
	require.Zero(t, p.Wait(t), p.Output())
	require.NoError(t, os.WriteFile(c.FileLayout().NodeConfigPath(n.Name), fmt.Appendf(nil,
		"node: %s\ncluster: %s\nlisten: %s\ndata: data\noperators: [\"*\"]\ntls:\n  ca: ca.pem\n"+
			"  certificate: node.pem\n  key: node-key.pem\nadmin:\n  listen: \"\"\n",
		n.Name, c.statusClient.Home().Name(), n.Address), 0o600))
	c.Nodes = append(c.Nodes, n)
	return n
}

// WipeNodeData removes the data directory of a stopped node.
func (c *Cluster) WipeNodeData(t testing.TB, n *Node) {
	t.Helper()
	require.True(t, n.Process.Exited())
	require.NoError(t, os.RemoveAll(c.FileLayout().NodeDataDir(n.Name)))
}

// allocatedPortRanges counts calls to NextPortRange.
var allocatedPortRanges atomic.Int64

// NextPortRange returns a fresh range to search for free ports. Ranges are not shared, because a port may look
// free while its server is down. They lie below the ephemeral range to avoid collisions with clients,
// and each process starts at a different offset.
func NextPortRange() localcluster.BasePorts {
	const first, size, ranges, spread = 10_000, 20, 1_000, 383
	begin := first + size*((spread*os.Getpid()+int(allocatedPortRanges.Add(1)))%ranges)
	return localcluster.BasePorts{ListenPort: begin, AdminPort: begin + size/2}
}

// FreeAddress returns a new loopback address whose port is currently free for UDP and TCP.
func FreeAddress(t testing.TB) string {
	t.Helper()
	for range 100 {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(NextPortRange().ListenPort))
		if localcluster.IsAddressFree(address) {
			return address
		}
	}
	require.Fail(t, "no free port")
	return ""
}

// SeparateIPAddress returns a free address on a separate loopback IP for the server with the given
// index. The relay identifies the server by its IP address.
func SeparateIPAddress(t testing.TB, r *relay.Relay, name string, number int) netip.AddrPort {
	t.Helper()
	ip := netip.AddrFrom4([4]byte{127, 0, 0, byte(2 + number)})
	r.RegisterProcess(name, ip)
	return netip.AddrPortFrom(ip, netip.MustParseAddrPort(FreeAddress(t)).Port())
}

func (c *Cluster) logOutputOnFailure(t testing.TB) {
	t.Helper()
	if !t.Failed() {
		return
	}
	for _, n := range c.Nodes {
		if n.Process == nil {
			continue
		}
		lines := n.Process.Lines()
		lines = lines[max(0, len(lines)-60):]
		t.Logf("last lines of %s:\n%s", n.Name, strings.Join(lines, "\n"))
	}
}

// Start starts the node without waiting for it to become ready.
func (n *Node) Start(t testing.TB) {
	t.Helper()
	command := slices.Concat(n.CommandPrefix, []string{cmp.Or(n.Binary, BinaryPath(t, "lockstepd"))}, n.args)
	n.Process = StartProcess(t, Command{Path: command[0], Args: command[1:]})
}

// Kill kills the node with SIGKILL.
func (n *Node) Kill(t testing.TB) {
	t.Helper()
	n.Process.Kill(t)
}

// NewClient returns a client that is closed when the test finishes. The options override the default
// connection settings.
func (c *Cluster) NewClient(t testing.TB, options ...client.Option) *client.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	opened, err := client.Open(ctx, append([]client.Option{client.WithDataDir(c.DataDir)}, options...)...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = opened.Close() })
	return opened
}

// NodeStatus returns the node's status, or nil if it is unreachable.
func (c *Cluster) NodeStatus(n *Node) *admin.Status {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	s, err := admin.New(c.statusClient).Status(ctx, n.Address)
	if err != nil {
		return nil
	}
	return &s
}

// Leader returns the highest-term leader that has a quorum, or nil.
func (c *Cluster) Leader() *Node {
	var leader *Node
	var term uint64
	for _, n := range c.Nodes {
		if n.Process.Exited() {
			continue
		}
		if s := c.NodeStatus(n); s != nil && s.Serving && s.Quorum && s.Term >= term {
			leader, term = n, s.Term
		}
	}
	return leader
}

// WaitLeader waits until there is a leader with a quorum.
func (c *Cluster) WaitLeader(t testing.TB) *Node {
	t.Helper()
	var leader *Node
	Eventually(t, "a leader with a quorum", func() bool {
		leader = c.Leader()
		return leader != nil
	})
	return leader
}

// WaitCaughtUp waits until the nodes are reachable and have caught up with the leader.
func (c *Cluster) WaitCaughtUp(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		Eventually(t, n.Name+" to catch up", func() bool {
			leader := c.Leader()
			if leader == nil {
				return false
			}
			nodeStatus, leaderStatus := c.NodeStatus(n), c.NodeStatus(leader)
			if nodeStatus == nil || leaderStatus == nil {
				return false
			}
			nodeIndex, leaderIndex := logpos.Position(nodeStatus.Position).Index(), logpos.Position(leaderStatus.Position).Index()
			return nodeIndex+8 >= leaderIndex && nodeStatus.Term == leaderStatus.Term
		})
	}
}

// Followers returns the running nodes except the leader.
func (c *Cluster) Followers(leader *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == leader || n.Process.Exited() })
}

// StartCLI starts a lockstep command on the cluster and returns its process.
func (c *Cluster) StartCLI(t testing.TB, args ...string) *Process {
	t.Helper()
	return StartProcess(t, Command{Path: BinaryPath(t, "lockstep"), Args: args, Env: []string{"LOCKSTEP_DATA=" + c.DataDir}})
}

// RunCLI runs a lockstep command against the cluster and waits for it to exit.
func (c *Cluster) RunCLI(t testing.TB, args ...string) (code int, output string) {
	t.Helper()
	p := c.StartCLI(t, args...)
	code = p.Wait(t)
	return code, p.Output()
}
