// Package quictcp joins QUIC and TCP into the one transport.Network that every program uses. It listens with both on the same
// port number, and decides with which one to dial.
package quictcp
