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

// scenario is the environment of one test in one language.
type scenario struct {
	*testing.T
	language *Language
	cluster  *harness.Cluster
	// observer reads the server's state, independently of the client under test.
	observer *client.Client
}

func eachLanguage(t *testing.T, body func(*scenario)) {
	t.Helper()
	t.Parallel()
	for _, l := range Languages {
		t.Run(l.Name, func(t *testing.T) {
			t.Parallel()
			l.buildDir(t)
			body(&scenario{T: t, language: l})
		})
	}
}

// run runs a scenario in each language, on a new single-node cluster.
func run(t *testing.T, body func(*scenario)) {
	t.Helper()
	runOn(t, 1, body)
}

func runOn(t *testing.T, nodes int, body func(*scenario)) {
	t.Helper()
	eachLanguage(t, func(s *scenario) {
		s.use(harness.StartCluster(s.T, harness.Options{Nodes: nodes}))
		body(s)
	})
}

func (s *scenario) use(c *harness.Cluster) { s.cluster, s.observer = c, c.Client(s.T) }

// open starts a driver and connects a client up front, so that startup time does not count against wait limits.
func (s *scenario) open(options string, env ...string) Client {
	s.Helper()
	c := s.openCold(options, env...)
	c.Do("get /connected")
	return c
}

func (s *scenario) openCold(options string, env ...string) Client {
	s.Helper()
	return s.language.Start(s.T, append([]string{"LOCKSTEP_DATA=" + s.cluster.Data}, env...)...).Open(s.T, options)
}

// cli runs a lockstep command that must succeed.
func (s *scenario) cli(command string) string {
	s.Helper()
	return s.cluster.Must(s.T, strings.Fields(command)...)
}

// holders returns the grants at and below a path.
func (s *scenario) holders(prefix string) (grants []client.GrantInfo) {
	s.Helper()
	for l, err := range s.observer.ListLocks(s.Context(), prefix).All() {
		require.NoError(s, err)
		grants = append(grants, l.Holders...)
	}
	return grants
}

func (s *scenario) waiters(prefix string) (ids []client.WaiterID) {
	s.Helper()
	for w, err := range s.observer.ListWaiters(s.Context(), prefix).All() {
		require.NoError(s, err)
		ids = append(ids, w.Waiter)
	}
	return ids
}

func (s *scenario) awaitWaiters(prefix string, n int) {
	s.Helper()
	harness.Eventually(s.T, fmt.Sprintf("a queue of %d at %s", n, prefix), func() bool { return len(s.waiters(prefix)) == n })
}

// awaitUnused fails if a grant or a waiter has leaked at or below a path.
func (s *scenario) awaitUnused(prefix string) {
	s.Helper()
	harness.Eventually(s.T, "leak: the release of "+prefix, func() bool { return len(s.waiters(prefix))+len(s.holders(prefix)) == 0 })
}

// requireStaysHeld checks that path is still locked after waiting long enough for a premature release
// to reach the server.
func (s *scenario) requireStaysHeld(path string) {
	s.Helper()
	time.Sleep(time.Second)
	require.NotEmpty(s, s.holders(path), "%s was released prematurely", path)
}

func (s *scenario) revoke(path string, holder *Call) {
	s.Helper()
	_, err := admin.New(s.observer).Revoke(s.Context(), path, client.Token(holder.Token), admin.RevokeReason("maintenance"))
	require.NoError(s, err)
}

func (s *scenario) set(path string, value any) {
	s.Helper()
	_, err := s.observer.SetValue(s.Context(), path, fmt.Append(nil, value))
	require.NoError(s, err)
}

// network connects drivers to the first node. Its faults do not affect the observer.
type network struct {
	relay *relay.Relay
	env   []string
}

func (s *scenario) newNetwork() network {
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
	return network{r, []string{"LOCKSTEP_ENDPOINTS=" + address, "LOCKSTEP_ONLY_ENDPOINTS=true", "LOCKSTEP_TRANSPORT=tcp"}}
}

func (n network) delayRequests()  { n.relay.CutLink("client", "node") }
func (n network) delayResponses() { n.relay.CutLink("node", "client") }
func (n network) reset()          { n.relay.ResetConnections("client", "node") }

func (n network) partition() {
	n.delayRequests()
	n.delayResponses()
}

func (n network) heal() {
	n.relay.RestoreLink("client", "node")
	n.relay.RestoreLink("node", "client")
}
