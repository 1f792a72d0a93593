//go:build unix

package e2e

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"lockstep/e2e/harness"
	"lockstep/transport/certs/pki"
)

// gatewayTLSConfig returns the TLS configuration for an HTTP or Redis client. It uses the
// certificate in dir, if set.
func gatewayTLSConfig(dir string, protocols ...string) *tls.Config {
	cfg := &tls.Config{InsecureSkipVerify: true, NextProtos: protocols}
	if dir != "" {
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			own, err := tls.LoadX509KeyPair(filepath.Join(dir, pki.ClientCertFile), filepath.Join(dir, pki.ClientKeyFile))
			return &own, err
		}
	}
	return cfg
}

func formatHTTPPost(method, body string) string {
	return fmt.Sprintf("POST /lockstep.v1.%s HTTP/1.1\r\nHost: n\r\nContent-Length: %d\r\n\r\n%s", method, len(body), body)
}

// startNewClientProbes acquires a lock over new HTTP and Redis connections five times per second until stop is
// called. It fails if a request is rejected or the leader changes.
func startNewClientProbes(b *testing.B, c *harness.Cluster) (stop func()) {
	b.Helper()
	send := func(address, request string) string {
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 5 * time.Second}, "tcp",
			address, gatewayTLSConfig(filepath.Join(c.DataDir, "other")))
		if err != nil {
			return err.Error()
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
		_, _ = io.WriteString(conn, request)
		return fmt.Sprint(bufio.NewReader(conn).ReadString('\n'))
	}
	term, done := c.NodeStatus(c.WaitLeader(b)).Term, make(chan struct{})
	go func() {
		for i := 0; ; i++ {
			select {
			case <-done:
				return
			case <-b.Context().Done():
				return
			case <-time.After(200 * time.Millisecond):
			}
			n := c.Nodes[i%len(c.Nodes)]
			assert.Contains(b, send(n.Address, formatHTTPPost("LeaseService/Acquire", fmt.Sprintf(`{"path":"/other/new/%d"}`, i))), " 200 ")
			assert.Contains(b, send(n.RedisAddress, fmt.Sprintf("SET new%d v NX PX 100\r\n", i)), "+OK")
		}
	}()
	return func() {
		done <- struct{}{}
		assert.Equal(b, term, c.NodeStatus(c.WaitLeader(b)).Term, "the leader has changed")
	}
}

// floodHTTP2Frames sends unknown frames, pings, settings and rapid resets. Half of the connections authenticate.
func (a *attackClient) floodHTTP2Frames() error {
	var block bytes.Buffer
	for _, f := range [][2]string{{":method", "POST"}, {":scheme", "https"}, {":path", "/lockstep.v1.ClusterService/ListMembers"}} {
		_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
	}
	a.runOnSockets(100*len(a.nodeAddrs), []string{"127.9.0.3"}, func(i int, socket net.Conn) {
		conn := tls.Client(socket, gatewayTLSConfig([]string{"", os.Getenv("LOCKSTEP_DATA")}[i%2], "h2"))
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		_ = socket.(*net.TCPConn).SetWriteBuffer(16 << 10)
		_, _ = io.WriteString(conn, http2.ClientPreface)
		out := http2.NewFramer(bufio.NewWriterSize(conn, 16<<10), nil)
		request := func(id uint32) error {
			return out.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true})
		}
		_ = out.WriteSettings()
		for id, err := uint32(3), request(1); err == nil; id += 2 {
			switch i / 2 % 4 {
			case 0:
				err = out.WriteRawFrame(0xee, 0, 0, nil)
			case 1:
				err = out.WritePing(false /* ack */, [8]byte{})
			case 2:
				err = out.WriteSettings()
			default:
				_ = request(id)
				err = out.WriteRSTStream(id, http2.ErrCodeCancel)
			}
		}
	})
	select {}
}

// sendCostlyHTTPBodies sends JSON that is expensive to decode, requests the API description, and
// disconnects early.
func (a *attackClient) sendCostlyHTTPBodies() error {
	requests := []string{
		formatHTTPPost("ClusterService/SetACL", `{"acl":{"passwords":[`+strings.Repeat("{},", 340_000)+"{}]}}"),
		formatHTTPPost("LeaseService/Acquire", `{"additionalLocks":[`+strings.Repeat("{},", 20_000)+"{}]}"),
		strings.Repeat(formatHTTPPost("LeaseService/Acquire", `{"additionalLocks":[`+strings.Repeat("{},", 1600)+"{}]}"), 50),
		strings.Repeat("GET /openapi.json HTTP/1.1\r\nHost: n\r\n\r\n", 500),
	}
	a.runOnSockets(16*len(a.nodeAddrs), []string{"127.9.0.4"}, func(i int, socket net.Conn) {
		conn := tls.Client(socket, gatewayTLSConfig(os.Getenv("LOCKSTEP_DATA")))
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, _ = io.WriteString(conn, requests[i%len(requests)])
		_, _ = io.Copy(io.Discard, conn)
	})
	select {}
}

// holdIdleSockets holds 4,800 sockets open on each of a node's ports, from 24 addresses. A third send
// the first byte of a TLS handshake, and another third send the first byte of a command.
func (a *attackClient) holdIdleSockets() error {
	var hosts []string
	for i := range 24 {
		hosts = append(hosts, fmt.Sprintf("127.9.4.%d", i+1))
	}
	for _, port := range []string{a.nodeAddrs[0], a.redisAddrs[0]} {
		(&attackClient{nodeAddrs: []string{port}}).runOnSockets(4800, hosts, func(i int, socket net.Conn) {
			_, _ = io.WriteString(socket, []string{"", "\x16", "*"}[i/len(hosts)%3])
			_, _ = socket.Read(make([]byte, 1))
		})
	}
	select {}
}

// floodRedisPipelines sends endless pipelines of unauthorized commands. Half of the connections try wrong
// passwords instead.
func (a *attackClient) floodRedisPipelines() error {
	var sets strings.Builder
	for i := range 50 {
		fmt.Fprintf(&sets, "SET k%d v NX PX 1000\r\n", i)
	}
	(&attackClient{nodeAddrs: a.redisAddrs}).runOnSockets(200, []string{"127.9.0.5"}, func(i int, conn net.Conn) {
		commands := strings.Repeat("AUTH wrong\r\n", 50)
		_ = conn.(*net.TCPConn).SetWriteBuffer(16 << 10)
		if i%2 == 0 {
			conn, commands = tls.Client(conn, gatewayTLSConfig(os.Getenv("LOCKSTEP_DATA"))), sets.String()
		}
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		for err := error(nil); err == nil; {
			_, err = io.WriteString(conn, commands)
		}
	})
	select {}
}
