// Package authn decides with whom a process talks, whichever transport carries the connection. It bounds the handshakes of
// each host, verifies certificates, encodes and reports rejections, and knows which certificate each open connection began with.
// It moves no bytes.
//
// A process has one Authenticator, which transport/quic and transport/tcp share. So an attacker gains nothing by changing the transport.
package authn
