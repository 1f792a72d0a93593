package quictcp

import (
	"errors"
	"net"
	"net/netip"

	"github.com/jonboulle/clockwork"

	"lockstep/api/capacity"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/happyeyeballs"
	"lockstep/transport/quic"
	"lockstep/transport/tcp"
)

// Config configures a Network.
type Config struct {
	// DialTransport selects the transport for outgoing connections. The Network always listens on both.
	DialTransport transport.Name
	QUIC          quic.Config
	TCP           tcp.Config
}

// DefaultConfig returns the defaults of both transports.
func DefaultConfig(via transport.Name) Config {
	return Config{DialTransport: via, QUIC: quic.DefaultConfig(), TCP: tcp.DefaultConfig()}
}

// Deps are the dependencies of a Network. There is no clock, because quic-go always uses the system clock.
type Deps struct {
	Auth *authn.Authenticator
	// ListenUDP, TCPSockets and Resolver default to the system implementations. TCP dials from the host
	// in Config.QUIC.LocalDialAddr.
	ListenUDP  quic.ListenPacketFunc
	TCPSockets tcp.SocketProvider
	Resolver   happyeyeballs.Resolver
	// OnSocketLimit, if not nil, is called when the TCP socket limit is reached; see tcp.Deps.OnSocketLimit.
	OnSocketLimit func()
}

// Network implements transport.Network. The caller must close it.
type Network struct {
	*fallbackDialer
	*authn.Authenticator
	quic     *quic.Network
	tcp      *tcp.Network
	dnsCache *happyeyeballs.DNSCache
}

var (
	_ transport.Network       = (*Network)(nil)
	_ transport.DNSPrefetcher = (*Network)(nil)
)

// New returns a Network. Sockets are opened on first use.
func New(cfg Config, deps Deps) (*Network, error) {
	if deps.ListenUDP == nil {
		deps.ListenUDP = quic.ListenUDP
	}
	if deps.TCPSockets == nil {
		from, _ := netip.ParseAddrPort(cfg.QUIC.LocalDialAddr) // if no host is set, the kernel chooses the source address
		deps.TCPSockets = tcp.SystemSockets{LocalAddr: from.Addr()}
	}
	if deps.Resolver == nil {
		deps.Resolver = net.DefaultResolver
	}
	clock := clockwork.NewRealClock()
	dnsCache := happyeyeballs.NewDNSCache(deps.Resolver, clock)
	overUDP, udpErr := quic.New(cfg.QUIC, quic.Deps{ListenPacket: deps.ListenUDP, Auth: deps.Auth, Resolver: dnsCache})
	overTCP, tcpErr := tcp.New(cfg.TCP, tcp.Deps{
		Sockets: connectNotifyingSockets{deps.TCPSockets}, Handshaker: tcp.NewTLSHandshaker(deps.Auth),
		Clock: clock, Resolver: dnsCache, OnSocketLimit: deps.OnSocketLimit,
		OnBadProxyHeader: deps.Auth.ReportRejection,
	})
	if err := errors.Join(cfg.DialTransport.Validate(), udpErr, tcpErr); err != nil {
		return nil, err
	}
	d := newDialer(cfg.DialTransport, deps.Auth.Credentials().Node != "", overUDP, overTCP)
	return &Network{fallbackDialer: d, Authenticator: deps.Auth, quic: overUDP, tcp: overTCP, dnsCache: dnsCache}, nil
}

// MeasureCapacity reports the usage of TCP sockets. QUIC connections need no file descriptors.
func (n *Network) MeasureCapacity(r capacity.UsageReport) { n.tcp.MeasureCapacity(r) }

// Close notifies the peers and closes all connections and sockets.
func (n *Network) Close() error {
	n.dnsCache.Close()
	return errors.Join(n.tcp.Close(), n.quic.Close())
}

// Prefetch implements transport.DNSPrefetcher.
func (n *Network) Prefetch(addresses []string) { n.dnsCache.Prefetch(addresses) }
