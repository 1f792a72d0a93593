package localcluster

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
)

// BasePorts specifies where a new cluster starts its upward search for free ports.
type BasePorts struct {
	// ListenPort is the first port for peer and client traffic (UDP and TCP), and AdminPort is the first port
	// for the admin HTTP server.
	ListenPort, AdminPort int
}

// DefaultBasePorts returns the default ports.
func DefaultBasePorts() BasePorts { return BasePorts{ListenPort: 7411, AdminPort: 7421} }

// maxPortsToTry limits the search for free ports. Ephemeral ports are not used because the kernel could
// assign them to another process while a node is down.
const maxPortsToTry = 1000

const localhost = "127.0.0.1"

func (l DirLayout) newTopology(n int, from BasePorts) (*Topology, error) {
	listen, err := findFreeAddresses(n, localhost, from.ListenPort, nil)
	if err != nil {
		return nil, err
	}
	admin, err := findFreeAddresses(n, localhost, from.AdminPort, listen)
	if err != nil {
		return nil, err
	}
	p := &Topology{Cluster: cmp.Or(l.ClusterName, DefaultClusterName), AdvertiseHost: l.AdvertiseHost}
	for i := range n {
		address := WithHost(listen[i], cmp.Or(l.AdvertiseHost, localhost))
		p.Members = append(p.Members, Member{Node: cmp.Or(l.ClusterName, "n") + strconv.Itoa(i+1), Address: address, AdminAddress: admin[i]})
	}
	return p, nil
}

// findFreeAddresses returns n free addresses on host, starting at port first and skipping any address in picked.
func findFreeAddresses(n int, host string, first int, picked []string) (free []string, err error) {
	for port := first; port < first+maxPortsToTry; port++ {
		if address := net.JoinHostPort(host, strconv.Itoa(port)); !slices.Contains(picked, address) && IsAddressFree(address) {
			free = append(free, address)
			if len(free) == n {
				return free, nil
			}
		}
	}
	return nil, fmt.Errorf("failed to find %d free ports between %d and %d", n, first, first+maxPortsToTry-1)
}

// WithHost replaces the host in a host:port address.
func WithHost(address, host string) string {
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(host, port)
}

// IsAddressFree reports whether address is currently available for both UDP and TCP.
func IsAddressFree(address string) bool {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	defer socket.Close()
	listener, err := net.Listen("tcp", address)
	return err == nil && listener.Close() == nil
}

func (t *Topology) checkPortsFree() error {
	for _, m := range t.Members {
		if !IsAddressFree(t.LocalAddress(m)) {
			return fmt.Errorf("address %s for node %s is %w: "+
				"stop the other process (find it with ss -tulpn), or use a different --data directory", m.Address, m.Node, ErrInUse)
		}
		listener, err := net.Listen("tcp", m.AdminAddress)
		if err != nil {
			return fmt.Errorf("admin address %s for node %s is %w: stop the other process (find it with ss -tlpn), "+
				"or change the address in both %s/node.yaml and dev.json", m.AdminAddress, m.Node, ErrInUse, m.Node)
		}
		listener.Close()
	}
	return nil
}
