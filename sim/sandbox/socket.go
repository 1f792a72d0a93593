package sandbox

import "net"

// WrapSocket wraps a raw socket the way WrapNetwork wraps streams. After a crash, calls return
// net.ErrClosed instead of terminating the goroutine, which would make net/http panic or spin.
func (s *Sandbox) WrapSocket(c net.Conn, delay func()) net.Conn { return &gatedSocket{c, s, delay} }

type gatedSocket struct {
	net.Conn
	sandbox     *Sandbox
	injectDelay func()
}

func (s *gatedSocket) Read(p []byte) (int, error) {
	if !s.sandbox.waitUntilRunning() {
		return 0, net.ErrClosed
	}
	n, err := s.Conn.Read(p)
	s.injectDelay()
	if !s.sandbox.waitUntilRunning() {
		return 0, net.ErrClosed
	}
	return n, err
}

func (s *gatedSocket) Write(p []byte) (int, error) {
	s.injectDelay()
	if !s.sandbox.waitUntilRunning() {
		return 0, net.ErrClosed
	}
	defer s.sandbox.waitUntilRunning()
	return s.Conn.Write(p)
}

func (s *gatedSocket) Close() error {
	if !s.sandbox.waitUntilRunning() {
		return net.ErrClosed
	}
	return s.Conn.Close()
}
