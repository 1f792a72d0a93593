// Package happyeyeballs races connections to a host's addresses and keeps the first that succeeds (RFC
// 8305). It works with any transport.
package happyeyeballs

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"lockstep/transport"
)

// DialFunc connects to one address. label names the address in errors.
type DialFunc func(ctx context.Context, to netip.AddrPort, label string) (transport.Conn, error)

// Dial connects to HOST:PORT. If HOST is a DNS name, it uses whichever address connects first. It
// returns the same errors as transport.Network.Dial.
func Dial(ctx context.Context, resolver Resolver, address string, dial DialFunc) (transport.Conn, error) {
	host, port, err := ParseHostPort(address)
	if err != nil {
		return nil, err
	}
	if host == "" || port == 0 {
		return nil, fmt.Errorf("%w: %q is missing a host or port", transport.ErrInvalidAddress, address)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("transport: dial %s: %w", address, context.Cause(ctx))
	}
	if ip, parseErr := netip.ParseAddr(host); parseErr == nil {
		return dial(ctx, netip.AddrPortFrom(ip, port), address)
	}
	return (&dialRace{resolver: resolver, dialFunc: dial, address: address, port: port}).run(ctx, host)
}

// ParseHostPort parses HOST:PORT. Its errors wrap transport.ErrInvalidAddress.
func ParseHostPort(address string) (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, fmt.Errorf("%w: %q is not HOST:PORT", transport.ErrInvalidAddress, address)
	}
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%w: %q: the port must be a number up to 65535", transport.ErrInvalidAddress, address)
	}
	return host, uint16(number), nil
}
