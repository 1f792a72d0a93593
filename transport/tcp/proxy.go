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

// maxProxyHeader bounds the header of the PROXY protocol with its extensions.
const maxProxyHeader = 2 << 10

// errProxyHeader says that a trusted proxy has not named its client.
var errProxyHeader = errors.New("this address is in proxy.from, but sent no valid PROXY header: configure the proxy to send one")

// Proxies describes the proxies that may name their clients. The zero value trusts none.
type Proxies struct {
	// From has their networks. Each connection from there must begin with a header. If that were optional, clients could send their own.
	From []netip.Prefix
	// ReadHeader is proxy.ReadHeader. It is required unless From is empty.
	ReadHeader func(*bufio.Reader) (client net.Addr, err error)
}

// readProxyHeader learns the client's address if the peer is a trusted proxy.
// report, if not nil, is told of a missing or malformed header.
func (s *socket) readProxyHeader(trusted Proxies, report func(net.Addr, error)) error {
	if !within(trusted.From, s.RemoteAddr()) {
		return nil
	}
	if _, err := s.peek(); err != nil {
		return err // a health check
	}
	in := bufio.NewReaderSize(s, maxProxyHeader)
	client, err := trusted.ReadHeader(in)
	if err != nil {
		err = fmt.Errorf("%w (%w)", errProxyHeader, err)
		if report != nil {
			report(s.RemoteAddr(), err)
		}
		return err
	}
	rest, _ := in.Peek(in.Buffered()) // it does not read
	s.unread = bytes.Clone(rest)
	if client != nil {
		s.proxied = client
		s.table.move(s)
	}
	return nil
}

// within reports whether an address is in one of the networks.
func within(networks []netip.Prefix, remote net.Addr) bool {
	at, _ := netip.ParseAddrPort(remote.String()) // the zero address is in no network
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(at.Addr().WithZone("")) })
}
