package world

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/gateway/httpapi"
	"lockstep/gateway/redis"
	"lockstep/nodes"
	"lockstep/sim/sandbox"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/simnet"
)

const (
	redisPort = ":6379"
	httpPort  = ":80"
)

// serveRedis starts the Redis gateway if the plan uses it. It returns a context that stops the node
// after the gateway, as lockstepd does.
func (n *nodeMachine) serveRedis(ctx context.Context, sb *sandbox.Sandbox, process *nodes.Node, logger *slog.Logger) context.Context {
	if !n.world.plan.UsesRedis() {
		return ctx
	}
	server := redis.New(redis.Config{}, process, n.clocks.Clocks(sb), logger)
	n.addLeakCheckRoot(sb, server)
	n.acceptGatewayConns(sb, redisPort, func(socket net.Conn) {
		server.Serve(redisConn{n.newGatewayConn(sb, socket), n.clocks.UnpausableClock()})
	})
	nodeCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		defer stop(context.Cause(ctx))
		if !errors.Is(context.Cause(ctx), nodes.ErrSimulatedCrash) {
			server.Close()
		}
	})
	return nodeCtx
}

// serveHTTP starts the HTTP API if the plan uses it. Like net/http, it runs on true time.
func (n *nodeMachine) serveHTTP(sb *sandbox.Sandbox, process *nodes.Node, logger *slog.Logger) {
	if n.world.plan.UsesHTTP() {
		server := httpapi.New(httpapi.Config{}, process, clockwork.NewRealClock(), logger)
		n.addLeakCheckRoot(sb, server)
		n.acceptGatewayConns(sb, httpPort, func(socket net.Conn) { server.Serve(httpConn{n.newGatewayConn(sb, socket)}) })
		if n.world.plan.Settings.WebSocketClients > 0 {
			n.acceptGatewayConns(sb, webSocketPort, func(socket net.Conn) {
				tap := n.newServerTap(socket)
				server.Serve(webSocketConn{n.newGatewayConn(sb, tap), tap})
			})
		}
	}
}

// acceptGatewayConns calls serve for each connection on port until the process exits.
func (n *nodeMachine) acceptGatewayConns(sb *sandbox.Sandbox, port string, serve func(net.Conn)) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.sandbox != sb {
		return
	}
	listener, err := w.net.hostsByName[n.name].tcp.Sockets().Listen(port)
	if err != nil {
		panic("world: gateway port is still in use after its process exited: " + err.Error())
	}
	go func() {
		for socket, err := listener.Accept(); err == nil; socket, err = listener.Accept() {
			serve(socket)
		}
	}()
}

func (n *nodeMachine) newGatewayConn(sb *sandbox.Sandbox, socket net.Conn) *gatewayConn {
	return &gatewayConn{Conn: sb.WrapSocket(socket, n.world.ioDelays.maybeSleep), world: n.world}
}

func (c *clientMachine) dialGateway(ctx context.Context, sb *sandbox.Sandbox, node, gatewayPort string) (net.Conn, error) {
	w := c.world
	sb.WaitIfPaused()
	socket, err := w.net.hostsByName[c.name].tcp.Sockets().Dial(ctx, strings.TrimSuffix(w.nodeAddress(node), nodePort)+gatewayPort)
	sb.WaitIfPaused()
	if err != nil {
		return nil, err
	}
	return sb.WrapSocket(socket, w.ioDelays.maybeSleep), nil
}

// shouldVerifyAllAPIs reports whether this process should verify every API on every node after faults are healed.
// Only the first healed client does so.
func (c *clientMachine) shouldVerifyAllAPIs() bool {
	<-c.world.faultsHealedCh
	return slices.Index(c.world.healedMachines.Clients, c.name) == 0
}

// isServingAfterHeal waits for faults to be healed, and then reports whether node is a healed member that can
// reach the leader.
func (w *World) isServingAfterHeal(node string) bool {
	<-w.faultsHealedCh
	member := slices.ContainsFunc(w.Nodes(), func(n fault.NodeState) bool { return n.Name == node && n.IsMember })
	return slices.Contains(w.healedMachines.Nodes, node) && member && !w.isLinkImpaired(node, w.Leader())
}

// reportRequestBurst reports a request burst to the nemesis. It returns false if the requests could
// not reach a leader. Every second burst must go to the leader itself.
func (c *clientMachine) reportRequestBurst(node string) bool {
	w := c.world
	states := map[string]fault.NodeState{}
	for _, n := range w.Nodes() {
		states[n.Name] = n
	}
	const maxLag = 4 // entries
	leader, n := w.Leader(), states[node]
	isServing := n.IsMember && n.Running && !n.Paused && n.HasJoined && n.AppliedIndex+maxLag >= states[leader].AppliedIndex
	if !isServing || leader == "" || w.isPartitioned(node, leader) || w.isPartitioned(c.name, node) {
		return false
	}
	// A partitioned follower waits for its relay until the request times out. A partitioned leader
	// steps down, so its gateways retry requests that may already have been replicated.
	if c.burstCount.Load()%2 == 1 && node != leader {
		return false
	}
	c.burstCount.Add(1)
	w.nemesis.ReportEvent(fault.EventGatewayBurst, node)
	return true
}

// gatewayConn is a plaintext gateway connection. Clients are identified by address instead of by certificate.
type gatewayConn struct {
	net.Conn
	world *World
}

func (g *gatewayConn) CertificatePeer() (transport.Peer, error) {
	host, _, _ := strings.Cut(g.RemoteAddr().String(), ":")
	c, err := g.world.findClient(g.world.net.namesByAddress[host])
	if err != nil {
		return transport.Peer{}, err
	}
	return transport.Peer{Principal: c.principal, IssuedAt: fakeCertIssueTime(), Address: host, Transport: transport.TCP}, nil
}

func (*gatewayConn) MarkAuthenticated()    {}
func (*gatewayConn) ReportRejection(error) {}

func (*gatewayConn) Throttle(context.Context, authn.ResponseCost) bool { return true }

// httpConn is a gateway connection with the certificate that its client had when it dialed. The
// client may have a new one by the time that a paused node accepts the connection.
type httpConn struct{ *gatewayConn }

func (c httpConn) CertificatePeer() (transport.Peer, error) {
	peer, err := c.gatewayConn.CertificatePeer()
	peer.Credential = simnet.RemoteIdentity(c).CertSerial
	return peer, err
}

// redisConn interprets deadlines on the node's clock.
type redisConn struct {
	*gatewayConn
	clock clockwork.Clock
}

func (c redisConn) SetReadDeadline(t time.Time) error {
	if !t.IsZero() {
		t = trueWallTime().Add(c.clock.Until(t))
	}
	return c.Conn.SetReadDeadline(t)
}
