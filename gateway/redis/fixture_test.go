package redis

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
)

// clock uses simulated time inside testing/synctest.
var clock = clockwork.NewRealClock()

// fixture is a cluster with a Server on each node.
type fixture struct {
	*nodestest.Cluster
	t       testing.TB
	servers map[string]*Server
	// keyChangeCount counts the applied ChangeKeys commands, and loggedError holds any error logged by
	// a Server.
	keyChangeCount atomic.Int64
	loggedError    atomic.Value
	meter          nodestest.CountingMeter
}

func newFixture(t testing.TB, cfg nodestest.Config) *fixture {
	t.Helper()
	b := &fixture{t: t, servers: map[string]*Server{}}
	cfg.ApplySink, cfg.NewObserver = b, b.meter.ObserverFor
	b.Cluster = nodestest.Start(t, cfg)
	for _, name := range b.Names() {
		b.startServer(name, Config{})
	}
	b.AwaitLeader()
	return b
}

// withFixture runs a test in simulated time, then checks that the connections have released all resources.
func withFixture(t *testing.T, f func(t *testing.T, b *fixture)) {
	t.Helper()
	withCluster(t, nodestest.Config{}, f)
}

func withCluster(t *testing.T, cfg nodestest.Config, f func(t *testing.T, b *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, cfg)
		defer clock.Sleep(time.Minute)
		defer b.Stop()
		defer b.close()
		clock.Sleep(2 * time.Second)
		f(t, b)
	})
}

func (fix *fixture) close() {
	fix.Net().HealAll()
	for _, s := range fix.servers {
		s.Close()
		assert.Empty(fix.t, s.callerPool.callersByPeer)
		assert.Empty(fix.t, s.callerPool.windowsByPrincipal)
	}
	clock.Sleep(5 * time.Second)
	assert.Nil(fix.t, fix.loggedError.Load())
	for _, name := range fix.Names() {
		if node := fix.Node(name); node != nil {
			assert.Zero(fix.t, node.Stats().PanicCount)
			for kind, usage := range node.Stats().Peers.ResourceUsage {
				assert.Zero(fix.t, usage.Used, "%v at %s", kind, name)
			}
		}
	}
}

func (fix *fixture) startServer(node string, cfg Config) {
	if old := fix.servers[node]; old != nil {
		old.Close()
	}
	cfg.AdvertisedAddress = cmp.Or(cfg.AdvertisedAddress, node+":6379")
	fix.servers[node] = New(cfg, fix.Node(node), fix.Clocks(),
		slog.New(slog.NewTextHandler(fix, &slog.HandlerOptions{Level: slog.LevelError})))
}

func (fix *fixture) Write(line []byte) (int, error) {
	fix.loggedError.Store(string(line))
	return len(line), nil
}

func (fix *fixture) OnRestore(*engine.Engine) {}

func (fix *fixture) OnApply(_ *engine.Engine, a *replica.AppliedEntry) {
	for _, command := range a.Entry.Commands {
		if _, ok := command.(*engine.ChangeKeys); ok {
			fix.keyChangeCount.Add(1)
		}
	}
}

// takeKeyChangeCount returns the number of ChangeKeys commands logged since the previous call.
func (fix *fixture) takeKeyChangeCount() int {
	clock.Sleep(time.Second)
	return int(fix.keyChangeCount.Swap(0)) / len(fix.servers)
}

// pipeConn is a connection with an optional client certificate.
type pipeConn struct {
	net.Conn
	principal string
}

func (p pipeConn) CertificatePeer() (transport.Peer, error) {
	if p.principal == "" {
		return transport.Peer{}, certs.ErrNoCertificate
	}
	return transport.Peer{Principal: p.principal, Address: "door:1"}, nil
}

func (pipeConn) MarkAuthenticated()    {}
func (pipeConn) ReportRejection(error) {}

func (pipeConn) Throttle(context.Context, authn.ResponseCost) bool { return true }

func (fix *fixture) dial(principal, node string) *testClient {
	clientSide, serverSide := net.Pipe()
	_ = clientSide.SetReadDeadline(clock.Now().Add(time.Minute))
	fix.servers[node].Serve(pipeConn{serverSide, principal})
	return newClient(clientSide)
}

func (fix *fixture) sendAsRoot(format string, args ...any) *lockstepv1.NodeFrame {
	fix.t.Helper()
	caller, err := fix.Node(fix.AwaitLeader()).AdmitGatewayClient(transport.Peer{Principal: "root"})
	require.NoError(fix.t, err)
	defer caller.Close()
	send := func(text string) *lockstepv1.NodeFrame {
		f := new(lockstepv1.ClientFrame)
		require.NoError(fix.t, prototext.Unmarshal([]byte(text), f))
		response, err := serve.HandleRequest(fix.t.Context(), caller, f)
		require.NoError(fix.t, err)
		require.Nil(fix.t, response.GetRejection())
		return response
	}
	session := send(`open_session {ttl_ns: 10000000000 grace_ns: 1000000000 secret: "` + rand.Text() + `"}`).GetSessionOpened().GetSession()
	header := fmt.Sprintf("header {session: %d sequence: 1}", session)
	return send(strings.Replace(fmt.Sprintf(format, args...), "HEADER", header, 1))
}

// setUpACL makes "root" the operator. In database 0, it lets "a" and "b" acquire locks and gives "reader"
// read access. acl and change hold additional fields.
func (fix *fixture) setUpACL(acl, change string) {
	fix.t.Helper()
	fix.sendAsRoot(`set_acl {HEADER version: %d %s acl {%s rules: [{principal: "root" path: "/" permissions: 31},
		{principal: "a" path: "/redis/0" permissions: 3}, {principal: "b" path: "/redis/0" permissions: 3},
		{principal: "reader" path: "/redis/0" permissions: 1}]}}`, fix.sendAsRoot("get_acl {}").GetAcl().GetVersion(), change, acl)
	clock.Sleep(time.Second)
}

func measureDuration(f func()) time.Duration {
	began := clock.Now()
	f()
	return clock.Since(began)
}
