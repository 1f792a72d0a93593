package plan

import (
	"lockstep/chaos/fault"
	"lockstep/chaos/planfield"
)

// Transport selects the transport used by simulated processes.
type Transport uint8

const (
	// TransportPlain is TCP without TLS. It is faster to simulate because TLS handshakes are expensive.
	TransportPlain Transport = 1
	// TransportTCP is TLS over TCP.
	TransportTCP Transport = 2
	// TransportQUIC runs over simulated datagrams.
	TransportQUIC Transport = 3
	// TransportAuto enables both QUIC and TCP, with the same selection logic as in production.
	TransportAuto Transport = 4
)

var transportNames = []string{TransportPlain: "plain", TransportTCP: "tcp", TransportQUIC: "quic", TransportAuto: "auto"}

// TransportNames returns the names of all transports.
func TransportNames() []string { return transportNames[TransportPlain:] }

// String returns the name that Set accepts, or "" for 0.
func (t Transport) String() string { return transportNames[t] }

// Set implements pflag.Value.
func (t *Transport) Set(text string) error {
	return planfield.Enum("transport", t, transportNames, TransportPlain).Set(text)
}

// Type implements pflag.Value.
func (*Transport) Type() string { return "name" }

// Capabilities returns the simulator capabilities available with this transport.
func (t Transport) Capabilities() fault.Capabilities {
	switch t {
	case TransportAuto:
		return fault.AllCapabilities
	case TransportQUIC:
		return fault.AllCapabilities &^ (fault.CanDropIdleConns | fault.CanBlockProtocol)
	case TransportPlain, TransportTCP:
	}
	return fault.AllCapabilities &^ (fault.CanMangleDatagrams | fault.CanBlockProtocol)
}
