package quic

import "net"

// ListenUDP opens an operating system UDP socket.
func ListenUDP(address string) (net.PacketConn, error) { return net.ListenPacket("udp", address) }

var _ ListenPacketFunc = ListenUDP
