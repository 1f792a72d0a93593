//go:build unix

package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"

	"lockstep/api/health"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/gateway/redis"
	"lockstep/nodes"
	"lockstep/transport/authn"
	"lockstep/transport/clocks/system"
	"lockstep/transport/tcp"
)

// redisPort holds the configuration and dependencies of the Redis listener.
type redisPort struct {
	nodeconfig.Redis
	// address is the advertised address.
	address  string
	listener net.Listener
	gate     *authn.Authenticator
	// limits and full are shared with the main TCP listener.
	limits tcp.Config
	full   func()
}

// run runs the node and the Redis listener. When ctx is canceled, in-flight commands complete before
// the node stops.
func (p redisPort) run(ctx context.Context, node *nodes.Node, host *hostMonitor, logger *slog.Logger) error {
	clocks := system.Clocks()
	cfg := redis.Config{AnonymousPrincipal: p.Anonymous, DatabaseCount: int(p.Databases), AdvertisedAddress: p.address, SentinelAddresses: p.Sentinels}
	server := redis.New(cfg, node, clocks, logger)
	go func() {
		tcp.ServePort(p.listener, tcp.PortConfig{
			AllowPlaintext: p.Plain, AllowTLS12: p.TLS12, AllowAnonymous: p.Anonymous != "", AllowedNetworks: p.From,
			Proxies: p.limits.Proxies, MaxSockets: p.limits.MaxSockets, HandshakeTimeout: p.limits.HandshakeTimeout,
		}, tcp.PortDeps{
			Auth: p.gate, Clock: clocks.Mono, Serve: func(v *authn.GatewayConn) { server.Serve(v) }, FormatRejection: redisRejection, OnSocketLimit: p.full,
			AddCapacitySource: node.AddCapacitySource,
		})
		if ctx.Err() == nil {
			host.report(health.ListenerFailed, host.node+" no longer accepts Redis connections", "restart it")
		}
	}()
	logger.Info("listening for Redis clients", "address", p.listener.Addr().String(), "plain", p.Plain, "anonymous", p.Anonymous,
		"advertise", p.address)
	if warning := p.Warning(); warning != "" {
		logger.Warn(warning)
	}
	running, stopNode := context.WithCancel(context.WithoutCancel(ctx))
	stop := sync.OnceFunc(func() {
		p.listener.Close()
		server.Close()
		stopNode()
	})
	defer stop()
	defer context.AfterFunc(ctx, stop)()
	return node.Run(running)
}

func redisRejection(why error) string {
	remedy := "an operator can add it to redis.from"
	if errors.Is(why, tcp.ErrTLSRequired) {
		remedy = "use rediss:// or redis-cli --tls, or ask an operator to set redis.plain"
	}
	return "-ERR " + why.Error() + ": " + remedy + " (see Lockstep's docs/guides/migrate-from-redis.md)\r\n"
}
