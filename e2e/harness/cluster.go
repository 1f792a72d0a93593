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
	// pollInterval is how often a condition is checked.
	pollInterval = 20 * time.Millisecond
)

// Options configure a cluster.
type Options struct {
	// Nodes is the number of nodes; 0 means three.
	Nodes int
	// Relayed sends all traffic to each node through a relay.
	Relayed bool
	// OwnHosts gives each node its own IP address, so that the relay or a firewall can partition it. It needs Linux.
	OwnHosts bool
	// Redis enables the Redis listener, with and without TLS. Unauthenticated clients act as
	// localcluster.ClientPrincipal.
	Redis bool
	// Serve lists extra command-line arguments for each node.
	Serve []string
	// Name is the cluster name (see localcluster.DirLayout). If Beside is set, both clusters share a CA.
	Name   string
	Beside *Cluster
	// Before, if not nil, is called before the nodes start.
	Before func(*Cluster)
}

// Cluster is a cluster of real nodes with their files in a temporary directory.
type Cluster struct {
	Data  string
	Nodes []*Node
	// Relay is nil unless Options.Relayed is set.
	Relay   *relay.Relay
	options Options
	// status is a sessionless client for status requests.
	status *client.Client
}

// Node is one node of a cluster.
type Node struct {
	Name string
	// Address is the advertised address. In a relayed cluster it points to the relay.
	Address string
	// Listen is the node's actual listen address in a relayed cluster.
	Listen string
	// Admin is the address of the node's admin HTTP server.
	Admin string
	// Redis is the Redis listener address, if Options.Redis is set.
	Redis string
	// Process is the running node process, or the last one.
	Process *Process
	// Enter is a command that runs the node in another environment, such as a namespace. If it is
	// empty, the node runs in the test's environment.
	Enter []string

	args []string
}

// StartCluster starts a cluster and waits until it is healthy.
func StartCluster(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{Data: t.TempDir(), options: o}
	plan, err := c.prepare(t)
	require.NoError(t, err)
	if o.Redis {
		require.NoError(t, c.Layout().AssignRedisAddresses(plan, netip.MustParseAddrPort("127.0.0.1:0")))
	}
	if o.Relayed {
		c.Relay = relay.New(relay.LinkQuality{}, rand.New(rand.NewPCG(1, 0)))
		t.Cleanup(c.Relay.Close)
		c.Relay.RegisterProcess("anybody", netip.MustParseAddr("127.0.0.1"))
	}
	for i, m := range plan.Members {
		n := &Node{Name: m.Node, Address: m.Address, Admin: m.Admin, Redis: m.Redis, args: c.Layout().ServeArgs(m.Node)}
		if o.Relayed {
			n.Listen = FreeAddress(t)
			if o.OwnHosts {
				n.Listen = OwnHost(t, c.Relay, n.Name, i).String()
			}
			// A child forked by another test may have inherited the socket used to probe this port. Wait for
			// its exec to close the socket.
			Eventually(t, "the port "+m.Address, func() bool {
				err = c.Relay.StartProxy(n.Name, m.Address, n.Listen)
				return !errors.Is(err, syscall.EADDRINUSE)
			})
			require.NoError(t, err)
			n.args = append(n.args, "--listen", n.Listen, "--advertise", m.Address)
		}
		if o.Redis {
			n.args = append(n.args, localcluster.RedisFlags(n.Redis, localcluster.ClientPrincipal)...)
		}
		n.args = append(n.args, o.Serve...)
		c.Nodes = append(c.Nodes, n)
	}
	t.Cleanup(func() { c.dump(t) })
	if o.Before != nil {
		o.Before(c)
	}
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.status = c.Client(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := admin.New(c.status).InitCluster(ctx); !errors.Is(err, client.ReasonClusterExists) { // Before may have installed data
		require.NoError(t, err)
	}
	c.WaitLeader(t)
	c.WaitServing(t, c.Nodes...)
	return c
}

// prepare writes the cluster's files.
func (c *Cluster) prepare(t testing.TB) (*localcluster.Topology, error) {
	t.Helper()
	if !c.options.OwnHosts || c.options.Relayed {
		return c.Layout().Prepare(c.options.Nodes, Ports())
	}
	_, plan := Prepare(t, t.TempDir(), c.options.Nodes)
	for i, m := range plan.Members {
		plan.Members[i].Address = fmt.Sprintf("127.0.0.%d:%d", 2+i, netip.MustParseAddrPort(m.Address).Port())
	}
	return plan, c.Layout().WriteFiles(plan)
}

// Prepare writes the cluster files to dir without starting any nodes.
func Prepare(t testing.TB, dir string, nodes int) (localcluster.DirLayout, *localcluster.Topology) {
	t.Helper()
	layout := localcluster.DirLayout{RootDir: dir}
	plan, err := layout.Prepare(nodes, Ports())
	require.NoError(t, err)
	return layout, plan
}

// Layout returns the cluster's file layout.
func (c *Cluster) Layout() localcluster.DirLayout {
	layout := localcluster.DirLayout{RootDir: c.Data, ClusterName: c.options.Name, StartTokensAtOne: true}
	if c.options.Beside != nil {
		layout.SharedCADir = c.options.Beside.Layout().CADir()
	}
	return layout
}

// Credentials returns the client credentials for the cluster.
func (c *Cluster) Credentials() (*certs.Credentials, error) {
	return c.Layout().LoadClientCredentials()
}

// Spare creates a node with no initial member list, without starting it.
func (c *Cluster) Spare(t testing.TB) *Node {
	t.Helper()
	n := &Node{Name: fmt.Sprintf("%s%d", cmp.Or(c.options.Name, "n"), len(c.Nodes)+1), Address: FreeAddress(t)}
	n.args = c.Layout().ServeArgs(n.Name, c.options.Serve...)
	p := Start(t, Command{Path: Binary(t, "lockstepd"), Args: []string{
		"certs", "node", n.Name, "--ca-dir", c.Layout().CADir(), "--dir", c.Layout().NodeDir(n.Name), "--host", "127.0.0.1",
	}})
	require.Zero(t, p.Wait(t), p.Output())
	require.NoError(t, os.WriteFile(c.Layout().NodeConfigPath(n.Name), fmt.Appendf(nil,
		"node: %s\ncluster: %s\nlisten: %s\ndata: data\noperators: [\"*\"]\ntls:\n  ca: ca.pem\n"+
			"  certificate: node.pem\n  key: node-key.pem\nadmin:\n  listen: \"\"\n",
		n.Name, c.status.Home().Name(), n.Address), 0o600))
	c.Nodes = append(c.Nodes, n)
	return n
}

// Wipe removes the data directory of a stopped node.
func (c *Cluster) Wipe(t testing.TB, n *Node) {
	t.Helper()
	require.True(t, n.Process.Ended())
	require.NoError(t, os.RemoveAll(c.Layout().NodeDataDir(n.Name)))
}

// portRanges counts calls to Ports.
var portRanges atomic.Int64

// Ports returns a fresh range to search for free ports. Ranges are not shared, because a port may look
// free while its server is down. They lie below the ephemeral range to avoid collisions with clients,
// and each process starts at a different offset.
func Ports() localcluster.BasePorts {
	const first, size, ranges, spread = 10_000, 20, 1_000, 383
	begin := first + size*((spread*os.Getpid()+int(portRanges.Add(1)))%ranges)
	return localcluster.BasePorts{ListenPort: begin, AdminPort: begin + size/2}
}

// FreeAddress returns a new loopback address whose port is currently free for UDP and TCP.
func FreeAddress(t testing.TB) string {
	t.Helper()
	for range 100 {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(Ports().ListenPort))
		if localcluster.IsAddressFree(address) {
			return address
		}
	}
	require.Fail(t, "no free port")
	return ""
}

// OwnHost returns a free address on a separate loopback IP for the server with the given index. The relay identifies the
// server by its IP address.
func OwnHost(t testing.TB, r *relay.Relay, name string, number int) netip.AddrPort {
	t.Helper()
	ip := netip.AddrFrom4([4]byte{127, 0, 0, byte(2 + number)})
	r.RegisterProcess(name, ip)
	return netip.AddrPortFrom(ip, netip.MustParseAddrPort(FreeAddress(t)).Port())
}

// dump logs the nodes' last output if the test failed.
func (c *Cluster) dump(t testing.TB) {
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
	command := slices.Concat(n.Enter, []string{Binary(t, "lockstepd")}, n.args)
	n.Process = Start(t, Command{Path: command[0], Args: command[1:]})
}

// Kill kills the node with SIGKILL.
func (n *Node) Kill(t testing.TB) {
	t.Helper()
	n.Process.Kill(t)
}

// Client returns a client that is closed when the test finishes. The options override the default
// connection settings.
func (c *Cluster) Client(t testing.TB, options ...client.Option) *client.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	opened, err := client.Open(ctx, append([]client.Option{client.WithDataDir(c.Data)}, options...)...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = opened.Close() })
	return opened
}

// Status returns the node's status, or nil if it is unreachable.
func (c *Cluster) Status(n *Node) *admin.Status {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	s, err := admin.New(c.status).Status(ctx, n.Address)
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
		if n.Process.Ended() {
			continue
		}
		if s := c.Status(n); s != nil && s.Serving && s.Quorum && s.Term >= term {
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

// WaitServing waits until the nodes are reachable and have caught up with the leader.
func (c *Cluster) WaitServing(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		Eventually(t, n.Name+" to catch up", func() bool {
			leader := c.Leader()
			if leader == nil {
				return false
			}
			at, of := c.Status(n), c.Status(leader)
			if at == nil || of == nil {
				return false
			}
			reached, leads := logpos.Position(at.Position).Index(), logpos.Position(of.Position).Index()
			return reached+8 >= leads && at.Term == of.Term
		})
	}
}

// Followers returns the running nodes except the leader.
func (c *Cluster) Followers(leader *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == leader || n.Process.Ended() })
}

// CLI starts a lockstep command on the cluster and returns its process.
func (c *Cluster) CLI(t testing.TB, args ...string) *Process {
	t.Helper()
	return Start(t, Command{Path: Binary(t, "lockstep"), Args: args, Env: []string{"LOCKSTEP_DATA=" + c.Data}})
}

// Run runs a lockstep command against the cluster and waits for it to exit.
func (c *Cluster) Run(t testing.TB, args ...string) (code int, output string) {
	t.Helper()
	p := c.CLI(t, args...)
	code = p.Wait(t)
	return code, p.Output()
}
