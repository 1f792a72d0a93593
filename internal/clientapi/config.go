package clientapi

import (
	"log/slog"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/metric"

	"lockstep/transport"
	"lockstep/transport/clocks"
)

// Config holds the connection settings and timeouts of a client. client.Open builds it from its options.
type Config struct {
	// Endpoints lists the address of at least one node. The client discovers the other nodes automatically.
	Endpoints []string
	// PreferEndpoints keeps the client connected to Endpoints instead of following the leader. It
	// switches to another node only if no endpoint responds or forwarded requests stall for
	// ResponseTimeout. This is useful for applications that only use watches and ReadStale, which a
	// nearby replica can serve without loading the leader.
	PreferEndpoints bool
	// NearestReads sends watches and stale reads over a separate connection to the member with the
	// lowest round-trip time. Ties go to the member with the fewest clients. The choice is reevaluated
	// about once a minute.
	NearestReads bool
	// OnlyEndpoints prevents the client from dialing addresses other than Endpoints. Set it when
	// connecting through a proxy.
	OnlyEndpoints bool
	// Cluster is the expected cluster name. If empty, the client accepts the first cluster that responds.
	Cluster string
	// Agent is the application's name and version. It appears in server logs and is the default session
	// label. It is optional and limited to 256 bytes.
	Agent string
	// Host identifies this machine in searches and the audit log. It is optional and limited to 64
	// bytes. Open sets it to the hostname.
	Host string
	// BackgroundConnect makes the constructor return immediately and connect in the background. Requests block until the
	// connection is ready, so connection and certificate errors are reported by the first request.
	BackgroundConnect bool
	// Connections is the number of connections to spread sessions across, from 1 to MaxConnections.
	Connections int
	// TTL applies to the default session and to explicit sessions that do not use WithTTL. It must be
	// between 3s and 24h. If zero, it is 30s with a stop margin of 4s.
	TTL time.Duration
	// DialTimeout limits each connection attempt and, separately, the wait for the node's first message.
	// It must be positive.
	DialTimeout time.Duration
	// RequestTimeout is how long to wait for a response before returning ErrUnavailable or ErrOutcomeUnknown. It
	// does not apply to time spent in a lock's queue. If zero, only the caller's context limits the request.
	RequestTimeout time.Duration
	// ResponseTimeout is how long to wait for a response from a running node before trying another node.
	// It must be positive. Nodes report a loss of quorum within 750ms, so a node that takes a full
	// second is stuck. A dead node is detected sooner, typically in about half a second.
	//
	// The sum of the heartbeat interval, ResponseTimeout and the election time must be well below the
	// session's validity period. Otherwise clients lose their locks whenever the leader fails.
	ResponseTimeout time.Duration
	// BreakerTimeout is how long the cluster must be unavailable before the circuit breaker opens (see
	// ReasonCircuitOpen). It should be longer than an election. Zero disables the breaker.
	BreakerTimeout time.Duration
	// LongWaitThreshold, if positive, is how long a lock request waits before the client logs the current holders.
	LongWaitThreshold time.Duration
	// BackoffMin and BackoffMax control the delay between retries. The nth delay is chosen uniformly
	// between 0 and min(BackoffMin * 2^n, BackoffMax). If overloaded nodes are rejecting connections,
	// dialing adds a second delay whose limit doubles from BackoffMax/4 up to 8*BackoffMax.
	BackoffMin time.Duration
	BackoffMax time.Duration
}

// DefaultConfig returns the default configuration with the given endpoints.
func DefaultConfig(endpoints ...string) Config {
	return Config{
		Endpoints:       endpoints,
		Connections:     1,
		DialTimeout:     3 * time.Second,
		RequestTimeout:  10 * time.Second,
		ResponseTimeout: time.Second,
		BreakerTimeout:  3 * time.Second,
		BackoffMin:      20 * time.Millisecond,
		BackoffMax:      2 * time.Second,
	}
}

// Deps holds the external dependencies of a client. client.Open uses the real network and system clocks.
type Deps struct {
	// Network connects to the nodes.
	Network transport.Network
	// Clocks are used to measure how long sessions and grants remain valid.
	Clocks clocks.Clocks
	// Rand generates session secrets and jitter. Production code must use a cryptographically secure
	// source, because an attacker who can predict it can hijack sessions. The client serializes its
	// calls to Rand, so it must not be shared with other code.
	Rand *rand.Rand
	// Logger receives diagnostic messages. If nil, logging is disabled.
	Logger *slog.Logger
	// OnClosed, if not nil, is called once when a closed client has finished using the other
	// dependencies. This can be after Close returns, because running work keeps its locks. If it is
	// nil, Close waits up to the stop margin for every grant, so that background work only remains if a
	// Do function is stuck.
	OnClosed func()
	// LoadEndpoints, if not nil, returns the current node addresses, or nil if they are unknown. The client
	// calls it when all known addresses are unreachable, in case the cluster was restored elsewhere.
	LoadEndpoints func() []string
	// LoadClusters, if not nil, returns other clusters that may be in the same federation. The
	// client calls it before dialing another cluster. It also fetches routes from these clusters if
	// Config.Cluster is unreachable.
	LoadClusters func() []ConfiguredCluster
	// Observer, if not nil, is notified of all traffic between the client and the nodes. It is only used
	// by this module's tests.
	Observer Observer
	// LimitDials makes the client share the process's limit on concurrent dials.
	LimitDials bool
	// WarningLogger, if not nil, replaces Logger for warnings about likely application bugs. It also
	// enables the search for dropped grants, which depends on garbage collection and is not deterministic.
	// Without it, a lost grant stays held until it is released or the client is closed.
	WarningLogger *slog.Logger
	// MeterProvider, if not nil, receives the client's metrics.
	MeterProvider metric.MeterProvider
}

// ConfiguredCluster holds connection settings for a cluster that may be in the client's federation.
type ConfiguredCluster struct {
	Name string
	// Endpoints and OnlyEndpoints have the same meaning as in Config. They take precedence over the
	// addresses in the routing table.
	Endpoints     []string
	OnlyEndpoints bool

	// OpenNetwork is set if the cluster needs a different server name or transport from Deps.Network.
	OpenNetwork func() (n transport.Network, release func(), err error)
}
