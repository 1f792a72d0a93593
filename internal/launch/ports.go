package launch

import (
	"fmt"
	"io"
	"net"
	"strconv"
)

// Ports are the first ports that a new cluster tries; it continues upwards.
type Ports struct {
	// UDP is for nodes and clients, TCP for the admin HTTP.
	UDP, TCP int
}

// UsualPorts returns the default ports.
func UsualPorts() Ports { return Ports{UDP: 7411, TCP: 7421} }

// maxTries bounds how many ports are tried for each socket. The ports are not left to the system to
// choose, because it could assign such a port to another program while the node is down.
const maxTries = 1000

// pick returns the plan of a new cluster of n nodes. It holds all ports until it has found enough,
// so that it picks none twice.
func pick(n int, from Ports) (*Plan, error) {
	p := &Plan{Cluster: Cluster}
	for i := range n {
		udp, err := freePort(&from.UDP, func(address string) (io.Closer, error) { return net.ListenPacket("udp", address) })
		if err != nil {
			return nil, err
		}
		defer udp.Close()
		tcp, err := freePort(&from.TCP, func(address string) (io.Closer, error) { return net.Listen("tcp", address) })
		if err != nil {
			return nil, err
		}
		defer tcp.Close()
		p.Members = append(p.Members, Member{Node: "n" + strconv.Itoa(i+1), Address: loopback(from.UDP), Admin: loopback(from.TCP)})
		from.UDP++
		from.TCP++
	}
	return p, nil
}

// freePort advances port to the next free one and opens it.
func freePort(port *int, listen func(address string) (io.Closer, error)) (io.Closer, error) {
	first := *port
	for {
		held, err := listen(loopback(*port))
		if err == nil {
			return held, nil
		}
		if *port++; *port-first >= maxTries {
			return nil, fmt.Errorf("no free port on loopback at or above %d: %w", first, err)
		}
	}
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// taken returns an error if another process uses a port of the plan.
func (p *Plan) taken() error {
	for _, m := range p.Members {
		conn, err := net.ListenPacket("udp", m.Address)
		if err != nil {
			return fmt.Errorf("UDP port %s of %s is %w, and a cluster cannot change its addresses: "+
				"end the process that uses it (ss -ulpn shows it), or start a new cluster with another --data", m.Address, m.Node, ErrBusy)
		}
		conn.Close()
		listener, err := net.Listen("tcp", m.Admin)
		if err != nil {
			return fmt.Errorf("TCP port %s of %s is %w: end the process that uses it (ss -tlpn shows it), "+
				"or change admin.listen in the configuration of %s and dev.json", m.Admin, m.Node, ErrBusy, m.Node)
		}
		listener.Close()
	}
	return nil
}
