package peers

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// Config configures a Manager. Start from DefaultConfig.
type Config struct {
	// Node is this node's ID, as in its certificate.
	Node string
	// Cluster is the cluster name.
	Cluster string
	// Epoch is the epoch to use when Deps.Epoch does not provide one. It must not be 0.
	Epoch uint64
	// UserAgent is the optional binary name and version, which peers include in their logs.
	UserAgent string
	// HigherIDDialDelay is how long the node with the higher ID waits for the other node to connect before
	// it dials.
	HigherIDDialDelay time.Duration
	// MaxStreams is the maximum number of concurrent streams per connection.
	MaxStreams int
	// FairShareLimits limits each principal's connections and other resources.
	FairShareLimits fairshare.Limits
}

// DefaultConfig returns a Config with all fields set except Node, Cluster and Epoch.
func DefaultConfig() Config {
	return Config{HigherIDDialDelay: 500 * time.Millisecond, MaxStreams: 4096, FairShareLimits: fairshare.DefaultLimits()}
}

// Validate returns an error describing every invalid field.
func (c Config) Validate() error {
	var problems []error
	reject := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf("peers: "+format, args...))
		}
	}
	reject(c.Node == "", "Node is empty")
	reject(c.Cluster == "", "Cluster is empty")
	reject(c.Epoch == 0, "Epoch is 0")
	reject(c.HigherIDDialDelay < 0, "HigherIDDialDelay %v is negative", c.HigherIDDialDelay)
	reject(c.MaxStreams < 1, "MaxStreams %d must be at least 1", c.MaxStreams)
	for _, k := range fairshare.AllResources() {
		reject(c.FairShareLimits[k] < 1, "invalid FairShareLimits entry %d for %s: must be at least 1", c.FairShareLimits[k], k)
	}
	return errors.Join(problems...)
}

// Deps are the dependencies of a Manager. IsOperator, Epoch, RevocationReason and the On callbacks are
// optional.
type Deps struct {
	Network transport.Network
	Clocks  clocks.Clocks
	// Rand is used for dial backoff jitter. It must not be shared.
	Rand   *rand.Rand
	Logger *slog.Logger
	// NewWelcome returns a Welcome with the leader and the members. The Manager fills in the other
	// fields. It may be called from any goroutine.
	NewWelcome func() *lockstepv1.Welcome
	// IsOperator reports whether a principal may use the capacity reserved for operators. If it is nil, no
	// principal may.
	IsOperator func(principal string) bool
	// Epoch, if not nil, returns the epoch of the node's data, or 0 while the node has none. It must not
	// block.
	Epoch func() uint64
	// RevocationReason returns an error if the peer's certificate has been revoked. It must be safe for
	// concurrent use. If it is nil, certificates are accepted until they expire.
	RevocationReason func(peer transport.Peer) error
	// OnNonMemberRejected is called when a node certificate is rejected because it is revoked or the node is not a
	// member. Calls are limited to one per hour for each node and host. It must not block.
	OnNonMemberRejected func(peer transport.Peer, reason string)
	// OnDuplicateProcess is called when a process is rejected because another process is running with the
	// same disk ID. It must not block.
	OnDuplicateProcess func(node string, process uint64, host string)
}

// IdentityManager creates and validates the handshakes that nodes exchange when they connect. It is implemented by
// *identity.Manager. Its methods must be safe for concurrent use and must not call the Manager.
type IdentityManager interface {
	// ClusterID returns the ID of the cluster that this node belongs to, or "".
	ClusterID() string
	NewHandshake(node string) *lockstepv1.PeerHandshake
	// IsNonMember reports whether a node is known not to be a member of the cluster.
	IsNonMember(node string) bool
	// MayRelayRequests reports whether a node may forward client requests to this node.
	MayRelayRequests(node string) bool
	// ObserveHandshake is called with each incoming handshake before it is verified, which can take a second.
	ObserveHandshake(node string, hs *lockstepv1.PeerHandshake)
	// MembershipWitnesses returns the IDs and addresses of any nodes that must be consulted to validate an
	// handshake. Their responses are passed to ConfirmMembership.
	MembershipWitnesses(node string, hs *lockstepv1.PeerHandshake) map[string]string
	ConfirmMembership(node string, hs *lockstepv1.PeerHandshake, witnesses map[string]*lockstepv1.PeerHandshake)
	// AdmitPeer returns nil to accept a node's connection, or the reason for rejecting it.
	AdmitPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem
	// RecordMisdirectedHandshake is called with the handshake of a node that reached this node
	// while dialing a different one.
	RecordMisdirectedHandshake(node string, hs *lockstepv1.PeerHandshake)
	// RecordRejectionByPeer is called with the reason when another node rejected this one without sending a
	// handshake.
	RecordRejectionByPeer(reason *lockstepv1.Problem)
}
