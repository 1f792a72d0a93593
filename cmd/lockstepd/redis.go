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

type redisListener struct {
	nodeconfig.Redis
	advertiseAddress string
	listener         net.Listener
	authenticator    *authn.Authenticator
	// tcpConfig and onConnectionLimit are shared with the main TCP listener.
	tcpConfig         tcp.Config
	onConnectionLimit func()
}

// serveWithNode runs the node and the Redis listener. When ctx is canceled, in-flight commands complete before
// the node stops.
func (l redisListener) serveWithNode(ctx context.Context, node *nodes.Node, host *hostMonitor, logger *slog.Logger) error {
	clocks := system.Clocks()
	cfg := redis.Config{
		AnonymousPrincipal: l.AnonymousPrincipal, DatabaseCount: int(l.DatabaseCount),
		AdvertisedAddress: l.advertiseAddress, SentinelAddresses: l.SentinelAddresses,
	}
	server := redis.New(cfg, node, clocks, logger)
	go func() {
		tcp.ServePort(l.listener, tcp.PortConfig{
			AllowPlaintext: l.AllowPlaintext, AllowTLS12: l.AllowTLS12, AllowAnonymous: l.AnonymousPrincipal != "",
			AllowedNetworks: l.AllowedNetworks,
			Proxies:         l.tcpConfig.Proxies, MaxSockets: l.tcpConfig.MaxSockets, HandshakeTimeout: l.tcpConfig.HandshakeTimeout,
		}, tcp.PortDeps{
			Auth: l.authenticator, Clock: clocks.Mono, Serve: func(v *authn.GatewayConn) { server.Serve(v) },
			FormatRejection: formatRedisRejection, OnSocketLimit: l.onConnectionLimit,
			AddCapacitySource: node.AddCapacitySource,
		})
		if ctx.Err() == nil {
			host.addPermanentProblem(health.ListenerFailed, host.nodeID+" no longer accepts Redis connections", "restart it")
		}
	}()
	logger.Info("listening for Redis clients", "address", l.listener.Addr().String(), "plain",
		l.AllowPlaintext, "anonymous", l.AnonymousPrincipal,
		"advertise", l.advertiseAddress)
	if warning := l.SecurityWarning(); warning != "" {
		logger.Warn(warning)
	}
	running, stopNode := context.WithCancel(context.WithoutCancel(ctx))
	stop := sync.OnceFunc(func() {
		l.listener.Close()
		server.Close()
		stopNode()
	})
	defer stop()
	defer context.AfterFunc(ctx, stop)()
	return node.Run(running)
}

func formatRedisRejection(reason error) string {
	remedy := "an operator can add it to redis.from"
	if errors.Is(reason, tcp.ErrTLSRequired) {
		remedy = "use rediss:// or redis-cli --tls, or ask an operator to set redis.plain"
	}
	return "-ERR " + reason.Error() + ": " + remedy + " (see Lockstep's docs/guides/migrate-from-redis.md)\r\n"
}
