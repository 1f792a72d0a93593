package client

import (
	"cmp"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"lockstep/internal/clientapi"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// Config holds the connection settings and timeouts for [New]. [Open] builds a Config from its options.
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
	// BackgroundConnect makes New return immediately and connect in the background. Requests block until the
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

const opOpen = "open"

// Validate checks the configuration and returns an error describing every invalid field.
func (c Config) Validate() error {
	var errs []error
	reject := func(format string, args ...any) {
		errs = append(errs, newInvalidError(opOpen, format, args...))
	}
	if len(c.Endpoints) == 0 {
		reject("Endpoints is empty: specify at least one node address")
	}
	for i, e := range c.Endpoints {
		if e == "" {
			reject("Endpoints[%d] is empty", i)
		}
	}
	if len(c.Agent) > maxAgentBytes {
		reject("Agent is too long: %d bytes (maximum %d)", len(c.Agent), maxAgentBytes)
	}
	if len(c.Host) > maxHostBytes {
		reject("Host is too long: %d bytes (maximum %d)", len(c.Host), maxHostBytes)
	}
	if err := cmp.Or(checkString("Agent", c.Agent), checkString("Host", c.Host)); err != nil {
		reject("%v", err)
	}
	if err := checkString("Cluster", c.Cluster); err != nil {
		reject("%v", err)
	}
	if c.Connections < 1 || c.Connections > MaxConnections {
		reject("invalid Connections %d: must be between 1 and %d", c.Connections, MaxConnections)
	}
	if c.TTL < 0 {
		reject("TTL must not be negative, got %v", c.TTL)
	}
	if c.DialTimeout <= 0 {
		reject("DialTimeout must be positive, got %v", c.DialTimeout)
	}
	if c.RequestTimeout < 0 {
		reject("RequestTimeout must not be negative, got %v", c.RequestTimeout)
	}
	if c.BreakerTimeout < 0 {
		reject("BreakerTimeout must not be negative, got %v", c.BreakerTimeout)
	}
	if c.ResponseTimeout <= 0 {
		reject("ResponseTimeout must be positive, got %v", c.ResponseTimeout)
	}
	if c.BackoffMin <= 0 || c.BackoffMax < c.BackoffMin {
		reject("BackoffMin %v and BackoffMax %v must satisfy 0 < BackoffMin <= BackoffMax", c.BackoffMin, c.BackoffMax)
	}
	return errors.Join(errs...)
}

// Deps holds the external dependencies passed to [New]. [Open] uses the real network and system clocks.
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
	Observer clientapi.Observer

	// dialLimiter is shared by all clients that Open returns.
	dialLimiter *dialLimiter

	// warningLogger receives warnings about likely application bugs. Only Open sets it, because finding
	// dropped grants depends on garbage collection, which is not deterministic.
	warningLogger *slog.Logger
}

func (d Deps) validate() error {
	var errs []error
	if d.Network == nil {
		errs = append(errs, newInvalidError(opOpen, "Deps.Network is missing"))
	}
	if d.Clocks.Mono == nil || d.Clocks.Boot == nil || d.Clocks.Wall == nil {
		errs = append(errs, newInvalidError(opOpen, "Deps.Clocks needs all three clocks"))
	}
	if d.Rand == nil {
		errs = append(errs, newInvalidError(opOpen, "Deps.Rand is missing"))
	}
	return errors.Join(errs...)
}
