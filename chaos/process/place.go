//go:build unix

package process

import (
	"fmt"
	"net/netip"
	"os"

	"lockstep/internal/localcluster"
)

const (
	// port is the port on which nodes listen, and adminPort that of their admin HTTP server. All
	// nodes use the same ports on different addresses.
	port      = 7411
	adminPort = 7421
	// redisPort is not 6379, where a Redis of this machine may listen on all addresses.
	redisPort = 7431
	// firstBlock and blocks define the networks 127.n.0.0/16 from which runs choose.
	firstBlock = 20
	blocks     = 200
)

// block is a loopback network that this run uses exclusively.
type block int

// place is the network location of a node.
type place struct {
	// front is the address at which others reach the node, behind the one on which it listens and
	// from which it sends.
	front, behind string
	admin         string
	// redisFront and redisBehind are the same for its Redis port.
	redisFront, redisBehind string
}

func (b block) ip(kind, number int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, byte(b), byte(kind), byte(number)})
}

// Values of the third byte of an address.
const (
	kindNode   = 1
	kindClient = 2
	kindFront  = 3
	// kindOperator belongs to the operator.
	kindOperator = 4
)

// place returns the location of node n, counted from 1.
func (b block) place(n int) place {
	at := func(kind, port int) string { return netip.AddrPortFrom(b.ip(kind, n), uint16(port)).String() }
	return place{
		front: at(kindFront, port), behind: at(kindNode, port), admin: at(kindNode, adminPort),
		redisFront: at(kindFront, redisPort), redisBehind: at(kindNode, redisPort),
	}
}

// freeBlock finds a network that no other run uses. A run reserves a network by listening on the
// address of its first front.
func freeBlock() (block, error) {
	begin := os.Getpid()
	for i := range blocks {
		if b := block(firstBlock + (begin+i)%blocks); localcluster.Free(b.place(1).front) && localcluster.Free(b.place(1).behind) {
			return b, nil
		}
	}
	return 0, fmt.Errorf("process: no network on loopback is free from 127.%d.0.0 on", firstBlock)
}
