//go:build unix

package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"lockstep/transport/certs/pki"
	"lockstep/transport/tcp"
)

// runOnSockets runs use on n TCP connections from the given hosts, reconnecting whenever it returns.
func (a *attackClient) runOnSockets(n int, hosts []string, use func(i int, socket net.Conn)) {
	for i := range n {
		from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(hosts[i%len(hosts)])}}
		go func() {
			for {
				if socket, err := from.Dial("tcp", a.nodeAddrs[i%len(a.nodeAddrs)]); err == nil {
					use(i/len(a.nodeAddrs), socket)
					_ = socket.(*net.TCPConn).SetLinger(0) // avoid port exhaustion
					socket.Close()
				}
			}
		}()
	}
}

// sendSlowHandshakes opens thousands of sockets. A third are idle, a third send garbage, and a third send
// a handshake one byte at a time.
func (a *attackClient) sendSlowHandshakes() error {
	a.runOnSockets(3000, []string{"127.9.0.1"}, func(i int, socket net.Conn) {
		switch i % 3 {
		case 1:
			_, _ = io.CopyN(socket, rand.Reader, 1<<10)
		case 2:
			beginning := []byte{22, 3, 1, 0x3f, 0} // header of a large TLS record
			for _, err := socket.Write(beginning); err == nil; _, err = socket.Write([]byte{1}) {
				time.Sleep(time.Second)
			}
		}
		_, _ = io.Copy(io.Discard, socket) // until the node closes it
	})
	select {}
}

// floodTransportFrames sends transport-level frames that bypass flow control. See transport/tcp/DESIGN.md for
// the format.
func (a *attackClient) floodTransportFrames() error {
	dir := os.Getenv("LOCKSTEP_DATA")
	own, err := tls.LoadX509KeyPair(filepath.Join(dir, pki.ClientCertFile), filepath.Join(dir, pki.ClientKeyFile))
	if err != nil {
		return err
	}
	frame := func(kind, stream, value byte) []byte { return []byte{kind, 0, 0, 0, stream, 0, 0, 0, value} }
	const hello, data, credit, ping = 1, 3, 6, 8
	useless := [][]byte{frame(ping, 0, 0), frame(credit, 0, 0), frame(data, 7, 0)}
	a.runOnSockets(2*len(useless)*len(a.nodeAddrs), []string{"127.9.0.2"}, func(i int, socket net.Conn) {
		cfg := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{tcp.ALPNProtocol}, Certificates: []tls.Certificate{own}}
		conn := tls.Client(socket, cfg)
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		many := bytes.Repeat(useless[i%len(useless)], 1000)
		for _, err := conn.Write(frame(hello, 0, 255)); err == nil; {
			_, err = conn.Write(many)
		}
	})
	select {}
}
