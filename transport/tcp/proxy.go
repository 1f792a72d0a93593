package tcp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
)

const maxProxyHeaderSize = 2 << 10

// errInvalidProxyHeader is reported when a trusted proxy does not send a valid header.
var errInvalidProxyHeader = errors.New("this address is in proxy.from, but sent no valid PROXY header: configure the proxy to send one")

// TrustedProxies lists the proxies that are trusted to report client addresses. The zero value trusts none.
type TrustedProxies struct {
	// Networks lists the proxy networks. Connections from them must start with a PROXY header. If it were
	// optional, clients could forge one through the proxy.
	Networks []netip.Prefix
	// ReadHeader parses the header and is normally proxyproto.ReadHeader. It is required if Networks is set.
	ReadHeader func(*bufio.Reader) (client net.Addr, err error)
}

// readProxyHeader reads the client address if the peer is a trusted proxy. It calls report, if not
// nil, for a missing or malformed header.
func (s *socket) readProxyHeader(trusted TrustedProxies, report func(net.Addr, error)) error {
	if !networksContain(trusted.Networks, s.RemoteAddr()) {
		return nil
	}
	if _, err := s.peek(); err != nil {
		return err // don't report health checks, which disconnect without sending data
	}
	in := bufio.NewReaderSize(s, maxProxyHeaderSize)
	client, err := trusted.ReadHeader(in)
	if err != nil {
		err = fmt.Errorf("%w (%w)", errInvalidProxyHeader, err)
		if report != nil {
			report(s.RemoteAddr(), err)
		}
		return err
	}
	rest, _ := in.Peek(in.Buffered()) // only returns buffered data
	s.peekedData = bytes.Clone(rest)
	if client != nil {
		s.proxiedAddr = client
		s.socketLimiter.moveToProxiedHost(s)
	}
	return nil
}

func networksContain(networks []netip.Prefix, remote net.Addr) bool {
	addrPort, _ := netip.ParseAddrPort(remote.String()) // an invalid address matches no network
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(addrPort.Addr().WithZone("")) })
}
