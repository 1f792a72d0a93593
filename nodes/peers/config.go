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
	// Cluster is the cluster's ID.
	Cluster string
	// Epoch is the epoch of the node's data, unless Deps.Epoch knows better. It is never 0.
	Epoch uint64
	// Agent is the name and version of the program. Other nodes log it. It may be empty.
	Agent string
	// Fallbacks maps nodes to the addresses that are tried if they are unreachable at those of SetMembers.
	Fallbacks map[string]string
	// DialGrace is how long the node with the higher ID waits for the other node to connect before
	// it dials.
	DialGrace time.Duration
	// MaxStreams is the maximum number of streams served at once on one connection.
	MaxStreams int
	// Shares bounds the connections of each principal, and what else it may use.
	Shares fairshare.Limits
}

// DefaultConfig returns a Config with all fields set except Node, Cluster and Epoch.
func DefaultConfig() Config {
	return Config{DialGrace: 500 * time.Millisecond, MaxStreams: 4096, Shares: fairshare.DefaultLimits()}
}

// Validate returns an error that names an invalid field and the reason.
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
	reject(c.DialGrace < 0, "DialGrace %v is negative", c.DialGrace)
	reject(c.MaxStreams < 1, "MaxStreams %d is below 1", c.MaxStreams)
	for _, k := range fairshare.Kinds() {
		reject(c.Shares[k] < 1, "Shares has %d %s, less than 1", c.Shares[k], k)
	}
	return errors.Join(problems...)
}

// Deps are the dependencies of a Manager. All fields except Operator, Epoch, Revoked, Outsider and SecondProcess are required.
type Deps struct {
	Network transport.Network
	Clocks  clocks.Clocks
	// Rand jitters the pauses between dials. Nothing else may use it.
	Rand   *rand.Rand
	Logger *slog.Logger
	// Welcome returns a Welcome with the leader and the members. The Manager fills in the other
	// fields. It may be called from any goroutine.
	Welcome func() *lockstepv1.Welcome
	// Operator reports whether a principal may use what is reserved for operators. If nil, nobody may.
	Operator func(principal string) bool
	// Epoch, if not nil, returns the epoch of the node's data, or 0 while the node has none. It must not
	// block.
	Epoch func() uint64
	// Revoked returns why the certificate of a client or a node is not accepted any more, or "". It may be called
	// from any goroutine. If nil, all certificates are accepted until they expire.
	Revoked func(peer transport.Peer) string
	// Outsider is called when a certificate of a node is rejected because the node is not a member, or because the
	// certificate is revoked. It is called once an hour for each such node and machine, and must not block.
	Outsider func(peer transport.Peer, why string)
	// SecondProcess is called whenever a process on a host is rejected because another one answers with the same disk. It must
	// not block.
	SecondProcess func(node string, process uint64, host string)
}

// Identity introduces this node, and decides on the introductions of other nodes when a connection
// begins. *identity.Keeper implements it. Its methods may be called from any goroutine, and must
// not call the Manager.
type Identity interface {
	// ClusterID returns the ID of the cluster that this node belongs to, or "".
	ClusterID() string
	Introduce(node string) *lockstepv1.Introduction
	// NonMember reports whether a node is known not to be a member of the cluster.
	NonMember(node string) bool
	// Relays reports whether a node may relay the requests of clients to this one.
	Relays(node string) bool
	// Witnesses returns the nodes, with their addresses, that have to be asked before this node can judge an
	// introduction, or nil. Confirm is then called with the introductions of the witnesses that answered.
	Witnesses(node string, intro *lockstepv1.Introduction) map[string]string
	Confirm(node string, intro *lockstepv1.Introduction, witnesses map[string]*lockstepv1.Introduction)
	// Admit returns why the connection to a node must not be used, or nil if it may be used.
	Admit(node string, intro *lockstepv1.Introduction) *lockstepv1.Problem
	// Overhear is called with the introduction of a node that looked for another node and reached
	// this one.
	Overhear(node string, intro *lockstepv1.Introduction)
	// Rejected is called with the reason when another node rejected this one without introducing
	// itself.
	Rejected(why *lockstepv1.Problem)
}
