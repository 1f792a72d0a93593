package nodestest

import (
	"net/netip"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/quictcp"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

// tlsNetworkState holds the TLS and UDP state used when Config.Transport is set.
type tlsNetworkState struct {
	ca       certstest.CA
	udp      *datagrams.Net
	udpHosts map[string]*datagrams.Host
	networks []*quictcp.Network
}

// UDPNet returns the network that carries QUIC, for injecting faults. It requires Config.Transport.
func (c *Cluster) UDPNet() *datagrams.Net { return c.tlsNet.udp }

func (c *Cluster) setUpTLSNetwork() {
	cfg := datagrams.DefaultConfig()
	cfg.Latency = c.cfg.Latency
	c.tlsNet = tlsNetworkState{
		ca: certstest.New(c.t), udp: datagrams.New(simnet.Deps{Clock: c.clocks.Mono}, cfg), udpHosts: map[string]*datagrams.Host{},
	}
}

func (c *Cluster) addHost(name string, id simnet.Identity) *simnet.Host {
	machine := simnet.HostSpec{Name: name, Identity: id}
	if c.cfg.Transport != "" {
		c.tlsNet.udpHosts[name] = c.UDPNet().AddHost(name)
		machine.Address = netip.MustParseAddrPort(c.Address(name)).Addr().String()
	}
	return c.net.AddHostWithSpec(machine)
}

func (c *Cluster) newHostNetwork(host *simnet.Host, id simnet.Identity) transport.Network {
	if c.cfg.Transport == "" {
		return host
	}
	issue, name := c.tlsNet.ca.ClientCredentials, id.Principal
	if id.Node != "" {
		issue, name = c.tlsNet.ca.NodeCredentials, id.Node
	}
	own := issue(c.t, name)
	network, err := quictcp.New(quictcp.DefaultConfig(c.cfg.Transport), quictcp.Deps{
		Auth:      authn.New(authn.Deps{Credentials: func() *certs.Credentials { return own }, Logger: newLogger()}),
		ListenUDP: c.tlsNet.udpHosts[host.Name()].ListenPacket, TCPSockets: host.Sockets(),
	})
	require.NoError(c.t, err)
	c.tlsNet.networks = append(c.tlsNet.networks, network)
	return network
}
