// Package datagrams simulates a UDP network in memory, with configurable loss, delay, reordering, duplication
// and MTU. Packets are opaque, except that ResetConnections needs to read QUIC connection IDs.
//
// transport/quic runs unmodified on top of Host.ListenPacket. Pausing a host stops its I/O but not
// its QUIC timers, so connections can time out on the paused side too, and their buffered packets
// are then lost.
package datagrams
