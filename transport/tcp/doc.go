// Package tcp implements transport.Network by multiplexing streams over a single TCP connection.
// Sockets and authentication are pluggable: production uses SystemSockets and NewTLSHandshaker, and
// tests use simulated versions.
//
// See DESIGN.md for the frame format and flow control.
package tcp
