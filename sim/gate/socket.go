package gate

import "net"

// Socket wraps a socket that no transport manages, as Network wraps streams.
func (g *Gate) Socket(c net.Conn, before func()) net.Conn {
	return &socket{c, &entrance{Gate: g, before: before}}
}

type socket struct {
	net.Conn
	gate *entrance
}

func (s *socket) Read(p []byte) (int, error) {
	s.gate.Pass()
	defer s.gate.passSlowly()
	return s.Conn.Read(p)
}

func (s *socket) Write(p []byte) (int, error) {
	s.gate.passSlowly()
	defer s.gate.Pass()
	return s.Conn.Write(p)
}

func (s *socket) Close() error {
	s.gate.Pass()
	return s.Conn.Close()
}
