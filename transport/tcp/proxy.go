package tcp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/pires/go-proxyproto"
)

// maxProxyHeader bounds the header of the PROXY protocol with its extensions.
const maxProxyHeader = 2 << 10

// errProxyHeader says that a trusted proxy has not named its client.
var errProxyHeader = errors.New("this address is in proxy.from, but sent no valid PROXY header: configure the proxy to send one")

// readProxyHeader learns the client's address if the peer is in one of the trusted networks. Such a peer must send a header of
// https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt. If that were optional, its clients could send their own.
// report, if not nil, is told of a missing or malformed header.
func (s *socket) readProxyHeader(trusted []netip.Prefix, report func(net.Addr, error)) error {
	if !within(trusted, s.RemoteAddr()) {
		return nil
	}
	if _, err := s.peek(); err != nil {
		return err // a health check
	}
	in := bufio.NewReaderSize(s, maxProxyHeader)
	header, err := proxyproto.Read(in)
	if err != nil {
		err = fmt.Errorf("%w (%w)", errProxyHeader, err)
		if report != nil {
			report(s.RemoteAddr(), err)
		}
		return err
	}
	rest, _ := in.Peek(in.Buffered()) // it does not read
	s.unread = bytes.Clone(rest)
	if source, _, isTCP := header.TCPAddrs(); isTCP && header.Command.IsProxy() {
		s.proxied = source
		s.table.move(s)
	}
	return nil
}

// within reports whether an address is in one of the networks.
func within(networks []netip.Prefix, remote net.Addr) bool {
	at, _ := netip.ParseAddrPort(remote.String()) // the zero address is in no network
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(at.Addr().WithZone("")) })
}
