// Package quic implements transport.Network for production, with QUIC and mutual TLS 1.3. It maps
// QUIC's connections, streams and errors to those of the interface. It rejects every peer whose
// certificate no trusted CA has issued.
//
// A process has one UDP socket for listening and dialing. A stream begins with its purpose as one
// byte, which is sent together with the first written bytes.
//
// The accepting side greets each connection with one byte on a unidirectional stream as soon as it
// has verified the peer's certificate. Dial waits for that byte. In TLS 1.3, a client completes the
// handshake before the server has checked the client's certificate. Without the greeting, the
// client would learn of a rejection only later, from its first stream. The check itself follows the
// handshake, because TLS could not tell the client the reason: see authn.Rejection.
//
// 0-RTT is disabled, because its data can be replayed.
package quic
