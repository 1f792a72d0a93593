// Package transport moves bytes between processes. It provides connections with an authenticated
// peer, independent ordered streams with a purpose, and frames on those streams. It does not
// interpret the bytes.
//
// Nodes and clients use the interface Network. It has two implementations, and both pass the
// contract tests in transporttest:
//
//   - transport/quic: QUIC with mutual TLS 1.3.
//   - transport/tcp: streams over one TCP connection with mutual TLS 1.3.
//
// transport/quictcp joins them for production. transport/simnet simulates the network below them.
//
// FrameReader and FrameWriter put frames on a stream: a length of four bytes, big endian, followed
// by that number of bytes. A message larger than MaxFrame takes several frames, so no response is
// too large to be sent. A reader allocates memory only for bytes that arrived, never for an
// announced length. A writer combines frames of many goroutines into few writes, which makes small
// messages cheap.
//
// transport/certs creates and reads the certificates that name principals and nodes.
// transport/clocks defines the clocks that nodes and clients are given.
package transport
