package plan

import (
	"lockstep/chaos/fault"
	"lockstep/chaos/planfield"
)

// Transport is the production transport that the processes of a simulated world use.
type Transport uint8

const (
	// Plain is TCP without TLS, whose handshakes take much of a run's real time.
	Plain Transport = 1
	// TCP is TLS over TCP.
	TCP Transport = 2
	// QUIC runs over simulated datagrams.
	QUIC Transport = 3
	// Auto has both, and each process chooses as in production.
	Auto Transport = 4
)

var transports = []string{Plain: "plain", TCP: "tcp", QUIC: "quic", Auto: "auto"}

// Transports returns the names of all transports.
func Transports() []string { return transports[Plain:] }

// String returns the name that Set accepts, or "" for 0.
func (t Transport) String() string { return transports[t] }

// Set parses a name. With String and Type, it makes a Transport the value of a flag.
func (t *Transport) Set(text string) error {
	return planfield.OneOf("transport", t, transports, Plain).Set(text)
}

// Type names the value in the help of a flag.
func (*Transport) Type() string { return "name" }

// Can returns the capabilities of a simulated world with this transport: all, except those that need another one.
func (t Transport) Can() fault.Capabilities {
	switch t {
	case Auto:
		return fault.AllCapabilities
	case QUIC:
		return fault.AllCapabilities &^ (fault.CanForget | fault.CanBlock)
	case Plain, TCP:
	}
	return fault.AllCapabilities &^ (fault.CanMangle | fault.CanBlock)
}
