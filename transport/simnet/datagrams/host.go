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

// firstFreePort is the first port that is used for port 0.
const firstFreePort = 49152

// Host is one host of the network. Its fields are guarded by net.mu.
type Host struct {
	net  *Net
	name string
	ip   netip.Addr
	// sockets maps ports to open sockets.
	sockets  map[uint16]*socket
	lastPort uint16
	paused   bool
	resumed  *sync.Cond
	// resetKey is set by SetResetKey.
	resetKey [32]byte
	hasKey   bool
}

// Name returns the host's name.
func (h *Host) Name() string { return h.name }

// Address returns the address for dialing a port of the host.
func (h *Host) Address(port uint16) string { return netip.AddrPortFrom(h.ip, port).String() }

// SetResetKey sets the key with which the host's process tells peers that it has forgotten their
// connections. It is the result of certs.Credentials.ResetKey. Without it, connections with the
// host cannot be reset.
func (h *Host) SetResetKey(key [32]byte) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.resetKey, h.hasKey = key, true
}

// Sockets opens a socket. It is a quic.Sockets. An address is HOST:PORT. HOST is the host's own
// name, its IP address or empty. Port 0 selects a free port. Errors wrap transport.ErrAddress and
// syscall.EADDRINUSE.
func (h *Host) Sockets(address string) (net.PacketConn, error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %q is not HOST:PORT", transport.ErrAddress, address)
	}
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil || host != "" && host != h.name && host != h.ip.String() {
		return nil, fmt.Errorf("%w: no socket at %q on host %s, %s", transport.ErrAddress, address, h.name, h.ip)
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	port := uint16(number)
	if port == 0 {
		port, err = h.freePort()
		if err != nil {
			return nil, err
		}
	}
	if _, taken := h.sockets[port]; taken {
		return nil, fmt.Errorf("%s: %w", h.Address(port), syscall.EADDRINUSE)
	}
	s := newSocket(h, port)
	h.sockets[port] = s
	return s, nil
}

func (h *Host) freePort() (uint16, error) {
	for range 1<<16 - firstFreePort {
		h.lastPort++
		if h.lastPort < firstFreePort {
			h.lastPort = firstFreePort
		}
		if _, taken := h.sockets[h.lastPort]; !taken {
			return h.lastPort, nil
		}
	}
	return 0, fmt.Errorf("host %s has no free port: %w", h.name, syscall.EADDRINUSE)
}
