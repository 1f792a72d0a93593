//go:build !wasip1

package client

import (
	"log/slog"
	"time"

	"lockstep/internal/clientconfig"
)

// DefaultDataDir is the default data directory of `lockstepd dev`.
const DefaultDataDir = clientconfig.DefaultDataDir

// Option configures Open.
type Option func(*openOptions)

type openOptions struct {
	endpoints         []string
	preferEndpoints   bool
	onlyEndpoints     bool
	nearestReads      bool
	breakerTimeout    *time.Duration
	serverName        string
	pem               *clientconfig.PEM
	ca, cert, key     string
	dataDir           string
	configFile        string
	cluster, agent    string
	transport         string
	ttl               time.Duration
	connections       int
	requestTimeout    time.Duration
	requestTimeoutSet bool
	inBackground      bool
	logger            *slog.Logger
}

// WithEndpoints names nodes of the cluster, such as "10.0.0.7:7411". One node that answers is
// enough.
func WithEndpoints(addresses ...string) Option {
	return func(o *openOptions) { o.endpoints = addresses }
}

// WithPreferredEndpoints makes the client stay with the nodes of WithEndpoints, as long as one of them
// answers. It is meant for programs that only watch, or that read with ReadStale. Replicas, which have no
// vote, can serve them. Without this option, the client prefers the leader.
func WithPreferredEndpoints() Option { return func(o *openOptions) { o.preferEndpoints = true } }

// WithNearestReads sends watches and stale reads to the member with the shortest round trip, and among equals to the one with the
// fewest clients. Commands and linearizable reads still go to the leader, and so does a read for which that member is too stale.
func WithNearestReads() Option { return func(o *openOptions) { o.nearestReads = true } }

// WithBreakerTimeout sets how long an outage must last before calls with a short time limit fail at once; see ReasonCircuitOpen. The
// default is 3 seconds. 0 turns the circuit breaker off.
func WithBreakerTimeout(d time.Duration) Option {
	return func(o *openOptions) { o.breakerTimeout = &d }
}

// WithOnlyEndpoints makes the client connect to its endpoints alone, and never to the addresses that nodes tell it. Use it behind a
// load balancer, an ingress or a tunnel. It applies to one cluster: the configuration file says how to reach others of its federation.
func WithOnlyEndpoints() Option { return func(o *openOptions) { o.onlyEndpoints = true } }

// WithServerName sets the name that the client asks for in TLS (SNI). The certificates of the nodes must have it, and a wildcard
// does not count. Use it if the nodes have the option tls.server-name, or for an ingress that routes by name and passes TLS through.
func WithServerName(name string) Option { return func(o *openOptions) { o.serverName = name } }

// WithTLS sets the CA certificate of the cluster, and the certificate and key of this client,
// all PEM encoded.
func WithTLS(ca, cert, key []byte) Option {
	return func(o *openOptions) { o.pem = &clientconfig.PEM{CA: ca, Cert: cert, Key: key} }
}

// WithTLSFiles names the PEM files that have the CA certificate of the cluster, and the
// certificate and key of this client.
func WithTLSFiles(ca, cert, key string) Option {
	return func(o *openOptions) { o.ca, o.cert, o.key = ca, cert, key }
}

// WithDataDir names the data directory of a `lockstepd dev` cluster. Open reads endpoints and
// certificates from its folder client/.
func WithDataDir(dir string) Option { return func(o *openOptions) { o.dataDir = dir } }

// WithConfigFile names the configuration file that Open reads instead of the usual ones. It must exist,
// but /dev/null stands for no file.
func WithConfigFile(name string) Option { return func(o *openOptions) { o.configFile = name } }

// WithCluster sets the name of the cluster. Open takes endpoints and certificates from the
// configuration file that has this cluster, unless other options set them. The client rejects nodes of
// other clusters.
func WithCluster(name string) Option { return func(o *openOptions) { o.cluster = name } }

// WithBackgroundConnect lets Open return at once, even while the service is down. The client connects in the background, and
// requests wait for that. So a program can start before the cluster.
func WithBackgroundConnect() Option { return func(o *openOptions) { o.inBackground = true } }

// WithAgent sets the name of this client in the logs of the nodes, and in the lists of holders and
// sessions if WithLabel does not set another one. By default it has the user, the host, the process and the program, such as
// "app@web3[4711] worker".
func WithAgent(agent string) Option { return func(o *openOptions) { o.agent = agent } }

// WithTransport chooses "quic", "tcp" or "auto". By default LOCKSTEP_TRANSPORT or the configuration file does, and otherwise
// it is "auto": the client uses TCP where that works, and QUIC elsewhere. Open returns ErrInvalid for any other name.
func WithTransport(name string) Option { return func(o *openOptions) { o.transport = name } }

// WithSessionTTL sets how long the service keeps this client's locks after its last heartbeat: 3 s
// to 24 h, by default 10 s. The last 2/5 of it are the stop margin. [WithTTL] overrides it for an
// explicit session.
func WithSessionTTL(d time.Duration) Option { return func(o *openOptions) { o.ttl = d } }

// WithConnections distributes sessions over n connections, 1 to MaxConnections.
func WithConnections(n int) Option { return func(o *openOptions) { o.connections = n } }

// WithRequestTimeout limits how long a request waits for a response. With 0, only the context
// of the request limits it. See Config.
func WithRequestTimeout(d time.Duration) Option {
	return func(o *openOptions) { o.requestTimeout, o.requestTimeoutSet = d, true }
}

// WithLogger sets the logger, which also hears who holds a lock after a wait of 10 seconds.
// By default the client only warns about dropped grants, through slog.Default.
func WithLogger(l *slog.Logger) Option { return func(o *openOptions) { o.logger = l } }
