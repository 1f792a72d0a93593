// Package quic implements transport.Network using QUIC with mutual TLS 1.3.
//
// Each process uses one UDP socket for both listening and dialing. Every stream starts with a purpose
// byte, which is sent with the first write.
//
// In TLS 1.3, the client finishes its handshake before the server has verified the client certificate.
// So that Dial can report a rejection, the server sends a one-byte greeting on a unidirectional stream
// after verification, and Dial waits for it. Verification happens after the handshake because a TLS
// alert cannot carry a detailed reason; see authn.EncodeRejection.
//
// 0-RTT is disabled, because its data can be replayed.
package quic
