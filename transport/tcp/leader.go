package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"

	"lockstep/transport"
)

// leaderRequest is how a transport.LeaderRequest travels: as a second application protocol, which no node selects.
const leaderRequest = "lockstep-leader"

var errFollows = errors.New("the dialer asks for the leader")

// askingForLeader adds the request of a Dial to a dialer's configuration.
func askingForLeader(ctx context.Context, cfg *tls.Config) *tls.Config {
	if w := transport.LeaderRequestOf(ctx); w != nil {
		w.Delivered.Store(true)
		cfg.NextProtos = append(cfg.NextProtos, leaderRequest)
	}
	return cfg
}

// heeding lets a follower end a handshake that asks for the leader, before any cryptography. crypto/tls then sends alertCrowded.
// It also gives visitors their configuration.
func (m mutualTLS) heeding(cfg *tls.Config) *tls.Config {
	ofVisitors := forVisitors(cfg, "h2", "http/1.1", "http/1.0")
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, leaderRequest) && m.gate.Follows() {
			return nil, errFollows
		}
		if m.gate.Hosts() && visits(hello) {
			return ofVisitors, nil
		}
		return nil, nil
	}
	return cfg
}
