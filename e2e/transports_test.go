//go:build unix

package e2e

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/chaos/process/relay"
	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// Form a cluster behind a firewall that silently drops one protocol, then switch the firewall to drop
// the other. Connections must fall back automatically without losing a held lock.
func TestClusterWorksWithUDPOrTCPBlocked(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "waits for timeouts")
	for first, then := range map[relay.Protocol]relay.Protocol{relay.UDP: relay.TCP, relay.TCP: relay.UDP} {
		t.Run(fmt.Sprintf("%s, then %s", first, then), func(t *testing.T) {
			t.Parallel()
			c := harness.StartCluster(t, harness.Options{UseRelay: true, BeforeStart: func(c *harness.Cluster) { c.Relay.BlockProtocol(first) }})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			session, err := c.NewClient(t, client.WithRequestTimeout(0)).NewSession(ctx, client.WithTTL(time.Minute))
			require.NoError(t, err)
			held, err := session.Lock("/held").Acquire(ctx)
			require.NoError(t, err)

			c.Relay.BlockProtocol(then)
			began := time.Now()
			_, err = session.Lock("/another").Acquire(ctx)
			require.NoError(t, err)
			t.Logf("the change of transport took %v", time.Since(began))
			c.WaitCaughtUp(t, c.Nodes...)
			_, err = held.SetValue(ctx, []byte("only the holder can write this"))
			require.NoError(t, err)

			code, out := c.RunCLI(t, "lock", "/command", "--", "true")
			require.Zero(t, code, out)
			blocked := map[relay.Protocol]string{relay.UDP: "quic", relay.TCP: "tcp"}[then]
			code, out = c.RunCLI(t, "locks", "--transport", blocked, "--timeout", "500ms")
			require.Equal(t, 69, code, "the firewall lets %s pass: %s", blocked, out)
			require.Contains(t, out, "only "+blocked+" was tried")
		})
	}
}

// The client can only reach one follower, at an address that the cluster does not advertise.
func TestStatusThroughATunnel(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "waits for timeouts")
	c := harness.StartCluster(t, harness.Options{UseRelay: true, BeforeStart: func(c *harness.Cluster) { c.Relay.BlockProtocol(relay.TCP) }})
	follower := c.Followers(c.WaitLeader(t))[0]
	out := requireCLIExit(t, c, 0, "status", "--transport", "tcp", "--endpoints", follower.ListenAddress)
	require.Contains(t, out, follower.Name+" is reachable at the endpoint")
	require.Contains(t, out, " is reachable through "+follower.Name)
	require.NotContains(t, out, "no response")
	require.Contains(t, out, "OK: 3 of 3 nodes are up")
	require.Contains(t, requireCLIExit(t, c, 0, "report", t.TempDir(), "--transport", "tcp", "--endpoints", follower.ListenAddress), "Saved")
}

// Open more sockets than the node's file descriptor limit while its log needs to create files.
func TestAnonymousPeersCannotExhaustFileDescriptors(t *testing.T) {
	const files = 256
	c := harness.StartCluster(t, harness.Options{
		NodeCount: 1, ServeArgs: []string{"--disk-segment-size", "64KiB"},
		BeforeStart: func(c *harness.Cluster) {
			c.Nodes[0].CommandPrefix = []string{"/bin/sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$@"`, files), "sh"}
		},
	})
	node := c.Nodes[0]
	for range files {
		for _, address := range []string{node.Address, node.AdminAddress} {
			idle, err := net.Dial("tcp", address)
			require.NoError(t, err)
			defer idle.Close()
		}
	}
	session, err := c.NewClient(t).NewSession(t.Context()) // it falls back to QUIC
	require.NoError(t, err)
	grant, err := session.Lock("/log").Acquire(t.Context())
	require.NoError(t, err)
	for range 100 {
		_, err := grant.SetValue(t.Context(), make([]byte, 1<<10))
		require.NoError(t, err)
	}
	harness.Eventually(t, "a warning", func() bool { return strings.Contains(node.Process.Output(), "rejecting TCP connections") })
}
