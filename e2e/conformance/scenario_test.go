//go:build unix

package conformance

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/chaos/process/relay"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) {
	// Scenarios mostly sleep, so the default of one per CPU is too low. The flag still overrides this.
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	code := m.Run()
	RemoveDrivers()
	harness.RemoveBinaries()
	os.Exit(code)
}

type scenario struct {
	*testing.T
	language *Language
	cluster  *harness.Cluster
	// observerClient reads the server's state, independently of the client under test.
	observerClient *client.Client
}

// forEachLanguage runs a scenario in each language.
func forEachLanguage(t *testing.T, body func(*scenario)) {
	t.Helper()
	t.Parallel()
	for _, l := range Languages {
		t.Run(l.Name, func(t *testing.T) {
			t.Parallel()
			l.buildDriver(t)
			body(&scenario{T: t, language: l})
		})
	}
}

// runScenario runs a scenario in each language, on a new single-node cluster.
func runScenario(t *testing.T, body func(*scenario)) {
	t.Helper()
	runScenarioOnNodes(t, 1, body)
}

func runScenarioOnNodes(t *testing.T, nodes int, body func(*scenario)) {
	t.Helper()
	forEachLanguage(t, func(s *scenario) {
		s.useCluster(harness.StartCluster(s.T, harness.Options{NodeCount: nodes}))
		body(s)
	})
}

func (s *scenario) useCluster(c *harness.Cluster) { s.cluster, s.observerClient = c, c.NewClient(s.T) }

// openClient starts a driver and connects a client up front, so that startup time does not count
// against wait limits.
func (s *scenario) openClient(options string, env ...string) Client {
	s.Helper()
	d := s.startDriver(env...)
	if s.language.startsSlowly && strings.Contains(options, "timeout=") {
		d.OpenClient(s.T, "").MustCall("get /connected")
	}
	c := d.OpenClient(s.T, options)
	c.MustCall("get /connected")
	return c
}

func (s *scenario) openColdClient(options string, env ...string) Client {
	s.Helper()
	return s.startDriver(env...).OpenClient(s.T, options)
}

func (s *scenario) startDriver(env ...string) *Driver {
	s.Helper()
	return s.language.StartDriver(s.T, append([]string{"LOCKSTEP_DATA=" + s.cluster.DataDir}, env...)...)
}

func (s *scenario) mustRunCLI(command string) string {
	s.Helper()
	return s.cluster.MustRunCLI(s.T, strings.Fields(command)...)
}

// listHolders returns the grants at and below a path.
func (s *scenario) listHolders(prefix string) (grants []client.GrantInfo) {
	s.Helper()
	for l, err := range s.observerClient.ListLocks(s.Context(), prefix).All() {
		require.NoError(s, err)
		grants = append(grants, l.Holders...)
	}
	return grants
}

func (s *scenario) listWaiters(prefix string) (ids []client.WaiterID) {
	s.Helper()
	for w, err := range s.observerClient.ListWaiters(s.Context(), prefix).All() {
		require.NoError(s, err)
		ids = append(ids, w.Waiter)
	}
	return ids
}

func (s *scenario) awaitWaiters(prefix string, n int) {
	s.Helper()
	harness.Eventually(s.T, fmt.Sprintf("a queue of %d at %s", n, prefix), func() bool { return len(s.listWaiters(prefix)) == n })
}

func (s *scenario) awaitHolder(path string) {
	s.Helper()
	harness.Eventually(s.T, "a grant of "+path, func() bool { return len(s.listHolders(path)) > 0 })
}

func (s *scenario) awaitHolders(prefix string, n int) {
	s.Helper()
	harness.Eventually(s.T, fmt.Sprintf("%d grants at %s", n, prefix), func() bool { return len(s.listHolders(prefix)) == n })
}

// requireLossReason checks why a lost grant is invalid. The Go driver's check has no reason.
func (s *scenario) requireLossReason(holder *DriverCall, reason string) {
	s.Helper()
	holder.WaitLost()
	if s.language.Name != "go" {
		holder.StartFollowUpCall("check").Expect("error LockLost " + reason)
	}
}

// awaitReleased fails if a grant or a waiter has leaked at or below a path.
func (s *scenario) awaitReleased(prefix string) {
	s.Helper()
	harness.Eventually(s.T, "leak: the release of "+prefix, func() bool { return len(s.listWaiters(prefix))+len(s.listHolders(prefix)) == 0 })
}

// requireStaysHeld checks that path is still locked after waiting long enough for a premature release
// to reach the server.
func (s *scenario) requireStaysHeld(path string) {
	s.Helper()
	time.Sleep(time.Second)
	require.NotEmpty(s, s.listHolders(path), "%s was released prematurely", path)
}

func (s *scenario) revokeGrant(path string, holder *DriverCall) {
	s.Helper()
	_, err := admin.New(s.observerClient).Revoke(s.Context(), path, client.Token(holder.Token), admin.RevokeReason("maintenance"))
	require.NoError(s, err)
}

func (s *scenario) setValue(path string, value any) {
	s.Helper()
	_, err := s.observerClient.SetValue(s.Context(), path, fmt.Append(nil, value))
	require.NoError(s, err)
}

// expectLeaders requires that these are the next leaders that an `observe` call reports.
func expectLeaders(observer *DriverCall, names ...string) {
	for _, name := range names {
		observer.Expect("leader " + name)
	}
}

// faultyNetwork connects drivers to the first node. Its faults do not affect the observer.
type faultyNetwork struct {
	relay     *relay.Relay
	clientEnv []string
}

func (s *scenario) newFaultyNetwork() faultyNetwork {
	s.Helper()
	r, address := relay.New(relay.LinkQuality{}, rand.New(rand.NewPCG(1, 0))), harness.FreeAddress(s.T)
	s.Cleanup(r.Close)
	r.RegisterProcess("client", netip.MustParseAddr("127.0.0.1"))
	var err error
	// A concurrently forked process keeps the socket that probed the port open until it calls exec.
	harness.Eventually(s.T, "listening on "+address, func() bool {
		err = r.StartProxy("node", address, s.cluster.Nodes[0].Address)
		return !errors.Is(err, syscall.EADDRINUSE)
	})
	require.NoError(s, err)
	return faultyNetwork{r, []string{"LOCKSTEP_ENDPOINTS=" + address, "LOCKSTEP_ONLY_ENDPOINTS=true", "LOCKSTEP_TRANSPORT=tcp"}}
}

func (n faultyNetwork) delayRequests()    { n.relay.CutLink("client", "node") }
func (n faultyNetwork) delayResponses()   { n.relay.CutLink("node", "client") }
func (n faultyNetwork) resetConnections() { n.relay.ResetConnections("client", "node") }

func (n faultyNetwork) partition() {
	n.delayRequests()
	n.delayResponses()
}

func (n faultyNetwork) heal() {
	n.relay.RestoreLink("client", "node")
	n.relay.RestoreLink("node", "client")
}
