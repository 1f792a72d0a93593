// Package transport defines authenticated connections that multiplex ordered byte streams, and the
// framing used on those streams.
//
// Nodes and clients use the Network interface. It has two implementations, both tested by transporttest:
//
//   - transport/quic uses QUIC with mutual TLS 1.3.
//   - transport/tcp multiplexes streams over one TCP connection with mutual TLS 1.3.
//
// Production code uses transport/quictcp, which combines the two. transport/simnet simulates the
// underlying network for tests.
//
// A frame is a four-byte big-endian length followed by the payload. Messages larger than MaxFrameSize are
// split across frames. FrameReader allocates memory as data arrives instead of trusting the length,
// and FrameWriter batches frames from many goroutines into fewer writes.
//
// See transport/certs for certificates and transport/clocks for injectable clocks.
package transport
