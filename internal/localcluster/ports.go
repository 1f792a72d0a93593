package localcluster

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
)

// Ports are the first ports that a new cluster tries; it continues upwards.
type Ports struct {
	// Listen is for nodes and clients, with UDP and TCP. Admin is for the admin HTTP.
	Listen, Admin int
}

// DefaultPorts returns the default ports.
func DefaultPorts() Ports { return Ports{Listen: 7411, Admin: 7421} }

// maxTries bounds how many ports are tried. The ports are not left to the system to
// choose, because it could assign such a port to another program while the node is down.
const maxTries = 1000

const localhost = "127.0.0.1"

// pick returns the plan of a new cluster of n nodes.
func (l Layout) pick(n int, from Ports) (*Plan, error) {
	listen, err := freeAddresses(n, localhost, from.Listen, nil)
	if err != nil {
		return nil, err
	}
	admin, err := freeAddresses(n, localhost, from.Admin, listen)
	if err != nil {
		return nil, err
	}
	p := &Plan{Cluster: cmp.Or(l.Name, Cluster)}
	for i := range n {
		p.Members = append(p.Members, Member{Node: cmp.Or(l.Name, "n") + strconv.Itoa(i+1), Address: listen[i], Admin: admin[i]})
	}
	return p, nil
}

// freeAddresses returns the first n free addresses from a port on, except those that are picked already.
func freeAddresses(n int, host string, first int, picked []string) (free []string, err error) {
	for port := first; port < first+maxTries; port++ {
		if address := net.JoinHostPort(host, strconv.Itoa(port)); !slices.Contains(picked, address) && Free(address) {
			free = append(free, address)
			if len(free) == n {
				return free, nil
			}
		}
	}
	return nil, fmt.Errorf("fewer than %d ports on loopback are free from %d to %d", n, first, first+maxTries-1)
}

// Free reports whether a node could listen at an address now, with UDP and with TCP.
func Free(address string) bool {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	defer socket.Close()
	listener, err := net.Listen("tcp", address)
	return err == nil && listener.Close() == nil
}

// taken returns an error if another process uses a port of the plan.
func (p *Plan) taken() error {
	for _, m := range p.Members {
		if !Free(m.Address) {
			return fmt.Errorf("port %s of %s is %w, and a cluster cannot change its addresses: "+
				"end the process that uses it (ss -tulpn shows it), or start a new cluster with another --data", m.Address, m.Node, ErrBusy)
		}
		listener, err := net.Listen("tcp", m.Admin)
		if err != nil {
			return fmt.Errorf("TCP port %s of %s is %w: end the process that uses it (ss -tlpn shows it), "+
				"or change admin.listen in the configuration of %s and dev.json", m.Admin, m.Node, ErrBusy, m.Node)
		}
		listener.Close()
	}
	return nil
}
