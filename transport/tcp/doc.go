// Package tcp implements transport.Network with one TCP connection for each transport.Conn. It multiplexes the streams, and
// leaves sockets and authentication to its caller: System and TLS in production, simulated sockets in tests.
//
// DESIGN.md describes the frames, and says why no stream can hold up another one.
package tcp
