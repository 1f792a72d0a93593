//go:build unix

package process

import (
	"fmt"
	"net/netip"
	"os"

	"lockstep/internal/localcluster"
)

const (
	// nodePort is the main listen port, and adminPort is the admin HTTP port. All nodes use the same ports
	// on different addresses.
	nodePort  = 7411
	adminPort = 7421
	// redisPort is the port of the Redis listener. It is not 6379, because a local Redis server may have bound that port on all
	// addresses.
	redisPort = 7431
	// firstSubnet and subnetCount define the networks 127.n.0.0/16 from which runs choose.
	firstSubnet = 20
	subnetCount = 200
)

// loopbackSubnet is a loopback network that this run uses exclusively.
type loopbackSubnet int

type nodeAddrs struct {
	// proxyAddr is the node's advertised address on the relay. listenAddr is its real listen and source
	// address.
	proxyAddr, listenAddr           string
	adminAddr                       string
	redisProxyAddr, redisListenAddr string
}

func (s loopbackSubnet) hostIP(kind, number int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, byte(s), byte(kind), byte(number)})
}

// The third byte of an IP address identifies the type of host.
const (
	hostKindNode     = 1
	hostKindClient   = 2
	hostKindProxy    = 3
	hostKindOperator = 4
)

// addrsForNode returns the addresses of the nth node, where n starts at 1.
func (s loopbackSubnet) addrsForNode(n int) nodeAddrs {
	addr := func(kind, port int) string { return netip.AddrPortFrom(s.hostIP(kind, n), uint16(port)).String() }
	return nodeAddrs{
		proxyAddr: addr(hostKindProxy, nodePort), listenAddr: addr(hostKindNode, nodePort), adminAddr: addr(hostKindNode, adminPort),
		redisProxyAddr: addr(hostKindProxy, redisPort), redisListenAddr: addr(hostKindNode, redisPort),
	}
}

// findFreeSubnet finds an unused loopback network. A run reserves its network by listening on the first
// relay address.
func findFreeSubnet() (loopbackSubnet, error) {
	offset := os.Getpid()
	for i := range subnetCount {
		if subnet := loopbackSubnet(firstSubnet + (offset+i)%subnetCount); localcluster.IsAddressFree(subnet.addrsForNode(1).proxyAddr) &&
			localcluster.IsAddressFree(subnet.addrsForNode(1).listenAddr) {
			return subnet, nil
		}
	}
	return 0, fmt.Errorf("process: no free loopback network at or above 127.%d.0.0", firstSubnet)
}
