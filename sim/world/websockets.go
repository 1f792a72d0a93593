package world

import (
	"context"
	"net"
	"strings"

	"github.com/jonboulle/clockwork"

	"lockstep/gateway/httpapi"
	"lockstep/sim/monitors"
	"lockstep/sim/websockets"
	"lockstep/transport"
)

const (
	// webSocketPort is a second port of the HTTP gateway, on which the monitors decode the traffic.
	webSocketPort = ":81"
	// webSocketsPerConn counts the sockets for requests, heartbeats and watches.
	webSocketsPerConn = 3
)

func (c *clientMachine) usesWebSockets() bool {
	return int(c.index) < c.world.plan.Settings.WebSocketClients
}

// openWebSocketNetwork returns the Go client's network for a new process. The caller holds world.mu,
// and has called openProcessNetwork.
func (c *clientMachine) openWebSocketNetwork() transport.Network {
	w, h := c.world, c.world.net.hostsByName[c.name]
	var lifetime context.Context
	lifetime, h.closeWebSockets = context.WithCancel(context.Background())
	return h.wrapWithFaults(&websockets.Network{
		Lifetime: lifetime, Clock: clockwork.NewRealClock(), CertSerial: c.certSerial, OnConn: h.monitor.CountConn,
		DialSocket: func(ctx context.Context, address string) (net.Conn, error) {
			if err := ctx.Err(); err != nil { // the machine may have another process by now
				return nil, err
			}
			return h.tcp.Sockets().Dial(ctx, strings.TrimSuffix(address, nodePort)+webSocketPort)
		},
		PeerAt: func(address string) transport.Peer {
			node := w.net.namesByAddress[strings.TrimSuffix(address, nodePort)]
			return transport.Peer{Principal: "node/" + node, Node: node, Address: address, Transport: transport.TCP}
		},
	})
}

// newServerTap shows the monitors the node's end of a WebSocket.
func (n *nodeMachine) newServerTap(socket net.Conn) *websockets.ServerTap {
	host, _, _ := strings.Cut(socket.RemoteAddr().String(), ":")
	return &websockets.ServerTap{Conn: socket, NewTap: func(purpose transport.StreamPurpose) websockets.StreamTap {
		end := monitors.StreamEnd{LocalHost: n.name, RemoteHost: n.world.net.namesByAddress[host], Purpose: purpose}
		return n.world.deps.Monitors.NewStreamTap(end)
	}}
}

// webSocketConn is a gateway connection with the Go client's certificate, which faults can revoke.
type webSocketConn struct {
	*gatewayConn
	tap *websockets.ServerTap
}

var _ httpapi.Conn = webSocketConn{}

func (c webSocketConn) CertificatePeer() (transport.Peer, error) {
	peer, err := c.gatewayConn.CertificatePeer()
	peer.Credential = c.tap.CertSerial
	return peer, err
}
