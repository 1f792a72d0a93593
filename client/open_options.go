//go:build !wasip1

package client

import (
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/metric"

	"lockstep/internal/clientconfig"
)

// Option configures Open.
type Option func(*openOptions)

type openOptions struct {
	endpoints         []string
	preferEndpoints   bool
	onlyEndpoints     bool
	nearestReads      bool
	breakerTimeout    *time.Duration
	serverName        string
	pemCredentials    *clientconfig.PEMCredentials
	ca, cert, key     string
	dataDir           string
	configFile        string
	cluster, agent    string
	transport         string
	sessionTTL        time.Duration
	connections       int
	requestTimeout    time.Duration
	requestTimeoutSet bool
	backgroundConnect bool
	logger            *slog.Logger
	meterProvider     metric.MeterProvider
}

// WithEndpoints sets the node addresses to connect to, such as "10.0.0.7:7411". Only one needs to be reachable.
func WithEndpoints(addresses ...string) Option {
	return func(o *openOptions) { o.endpoints = addresses }
}

// WithPreferredEndpoints keeps the client connected to one of its endpoints, as long as one is
// reachable, instead of following the leader. It is intended for applications that only use watches
// and [ReadStale], which non-voting replicas can serve.
func WithPreferredEndpoints() Option { return func(o *openOptions) { o.preferEndpoints = true } }

// WithNearestReads sends watches and stale reads to the member with the lowest round-trip time. Ties
// go to the member with the fewest clients. Writes and linearizable reads still go to the leader, as
// do reads for which the nearest member is too stale.
func WithNearestReads() Option { return func(o *openOptions) { o.nearestReads = true } }

// WithBreakerTimeout sets how long an outage must last before calls with short timeouts fail fast with
// [ReasonCircuitOpen]. The default is 3 seconds. Zero disables the circuit breaker.
func WithBreakerTimeout(d time.Duration) Option {
	return func(o *openOptions) { o.breakerTimeout = &d }
}

// WithOnlyEndpoints restricts the client to its configured endpoints, ignoring the addresses that
// nodes advertise. Use it behind a load balancer, ingress or tunnel. It only applies to the home
// cluster. Other clusters in a federation use their settings from the configuration file.
func WithOnlyEndpoints() Option { return func(o *openOptions) { o.onlyEndpoints = true } }

// WithServerName sets the TLS server name (SNI). Node certificates must include this exact name, as
// wildcards are not accepted. Use it if the nodes set tls.server-name, or with a TLS passthrough
// ingress that routes by name.
func WithServerName(name string) Option { return func(o *openOptions) { o.serverName = name } }

// WithTLS sets the PEM-encoded CA certificate, client certificate and client key.
func WithTLS(ca, cert, key []byte) Option {
	return func(o *openOptions) { o.pemCredentials = &clientconfig.PEMCredentials{CA: ca, Cert: cert, Key: key} }
}

// WithTLSFiles loads the CA certificate, client certificate and client key from PEM files.
func WithTLSFiles(ca, cert, key string) Option {
	return func(o *openOptions) { o.ca, o.cert, o.key = ca, cert, key }
}

// WithDataDir connects to the `lockstepd dev` cluster in dir, using the endpoints and certificates in
// its client/ subdirectory.
func WithDataDir(dir string) Option { return func(o *openOptions) { o.dataDir = dir } }

// WithConfigFile reads the named configuration file instead of the default files. The file must exist.
// Pass /dev/null to disable configuration files.
func WithConfigFile(name string) Option { return func(o *openOptions) { o.configFile = name } }

// WithCluster selects a cluster by name. Open uses that cluster's endpoints and certificates from the
// configuration file unless other options override them. The client rejects nodes from any other cluster.
func WithCluster(name string) Option { return func(o *openOptions) { o.cluster = name } }

// WithBackgroundConnect makes Open return immediately and connect in the background, so that an
// application can start while the cluster is down. Requests wait for the connection.
func WithBackgroundConnect() Option { return func(o *openOptions) { o.backgroundConnect = true } }

// WithAgent sets the name that identifies this client in server logs. It also appears in holder and
// session listings unless overridden by [WithLabel]. The default consists of the user, host, process
// ID and executable name, such as "app@web3[4711] worker".
func WithAgent(agent string) Option { return func(o *openOptions) { o.agent = agent } }

// WithTransport selects "quic", "tcp" or "auto", overriding LOCKSTEP_TRANSPORT and the configuration file. The
// default is "auto", which prefers TCP and falls back to QUIC. Open returns [ErrInvalid] for any other value.
func WithTransport(name string) Option { return func(o *openOptions) { o.transport = name } }

// WithSessionTTL sets how long the cluster keeps the client's locks after its last heartbeat. The TTL
// must be between 3s and 24h, and its last 2/5 is the stop margin. Without this option, the TTL is 30s
// and the margin is 4s. [WithTTL] overrides it for an explicit session.
func WithSessionTTL(d time.Duration) Option { return func(o *openOptions) { o.sessionTTL = d } }

// WithConnections spreads sessions across n connections, where n is between 1 and [MaxConnections].
func WithConnections(n int) Option { return func(o *openOptions) { o.connections = n } }

// WithRequestTimeout sets how long a request waits for a response. If d is 0, only the request's
// context applies. The default is 10s. Time spent in a lock's queue does not count.
func WithRequestTimeout(d time.Duration) Option {
	return func(o *openOptions) { o.requestTimeout, o.requestTimeoutSet = d, true }
}

// WithLogger enables logging to l. This includes logging the current holders when a request has waited
// 10 seconds for a lock. By default, the client only warns about leaked grants and lost locks that
// are still held, using slog.Default.
func WithLogger(l *slog.Logger) Option { return func(o *openOptions) { o.logger = l } }

// WithMeterProvider records wait times, hold times, failed acquires, losses and the connection state as
// OpenTelemetry metrics. To use the global provider, pass otel.GetMeterProvider().
func WithMeterProvider(p metric.MeterProvider) Option {
	return func(o *openOptions) { o.meterProvider = p }
}
