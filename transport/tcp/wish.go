package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"

	"lockstep/transport"
)

// leaderWish is how a transport.LeaderWish travels: as a second application protocol, which no node selects.
const leaderWish = "lockstep-leader"

var errFollows = errors.New("the dialer wishes for the leader")

// wishing adds the wish of a Dial to a dialer's configuration.
func wishing(ctx context.Context, cfg *tls.Config) *tls.Config {
	if w := transport.LeaderWishOf(ctx); w != nil {
		w.Delivered.Store(true)
		cfg.NextProtos = append(cfg.NextProtos, leaderWish)
	}
	return cfg
}

// heeding lets a follower end a handshake that wishes for the leader, before any cryptography. crypto/tls then sends alertCrowded.
func (m mutualTLS) heeding(cfg *tls.Config) *tls.Config {
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, leaderWish) && m.gate.Follows() {
			return nil, errFollows
		}
		return nil, nil
	}
	return cfg
}
