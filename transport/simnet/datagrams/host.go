package datagrams

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"

	"lockstep/transport"
)

const firstEphemeralPort = 49152

// Host is one host of the network. Its fields are guarded by net.mu.
type Host struct {
	net           *Net
	name          string
	ip            netip.Addr
	socketsByPort map[uint16]*socket
	lastPort      uint16
	paused        bool
	resumedCond   *sync.Cond
	// statelessResetKey is the host's QUIC stateless reset key. It is only valid if hasResetKey is set.
	statelessResetKey [32]byte
	hasResetKey       bool
}

// Name returns the host's name.
func (h *Host) Name() string { return h.name }

// Address returns the address for dialing a port of the host.
func (h *Host) Address(port uint16) string { return netip.AddrPortFrom(h.ip, port).String() }

// SetResetKey sets the host's QUIC stateless reset key, from certs.Credentials.StatelessResetKey. It is
// required for ResetConnections.
func (h *Host) SetResetKey(key [32]byte) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.statelessResetKey, h.hasResetKey = key, true
}

// ListenPacket implements quic.ListenPacketFunc. address is HOST:PORT, where HOST is this host's
// name, its IP address or empty. Port 0 selects a free port. Errors wrap
// transport.ErrInvalidAddress or syscall.EADDRINUSE.
func (h *Host) ListenPacket(address string) (net.PacketConn, error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %q is not HOST:PORT", transport.ErrInvalidAddress, address)
	}
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil || host != "" && host != h.name && host != h.ip.String() {
		return nil, fmt.Errorf("%w: cannot bind %q on host %s (%s)", transport.ErrInvalidAddress, address, h.name, h.ip)
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	port := uint16(number)
	if port == 0 {
		port, err = h.allocatePort()
		if err != nil {
			return nil, err
		}
	}
	if _, taken := h.socketsByPort[port]; taken {
		return nil, fmt.Errorf("%s: %w", h.Address(port), syscall.EADDRINUSE)
	}
	s := newSocket(h, port)
	h.socketsByPort[port] = s
	return s, nil
}

func (h *Host) allocatePort() (uint16, error) {
	for range 1<<16 - firstEphemeralPort {
		h.lastPort++
		if h.lastPort < firstEphemeralPort {
			h.lastPort = firstEphemeralPort
		}
		if _, taken := h.socketsByPort[h.lastPort]; !taken {
			return h.lastPort, nil
		}
	}
	return 0, fmt.Errorf("host %s has no free port: %w", h.name, syscall.EADDRINUSE)
}
