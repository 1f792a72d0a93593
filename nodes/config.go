package nodes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/detector"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/quorum"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/peers"
)

// Config configures a Node. Start from DefaultConfig.
type Config struct {
	// Config holds the node ID (which must match its certificate), the advertised address and the Raft settings.
	raftwire.Config
	// Cluster is the cluster's name. Epoch is the epoch of the node's data.
	Cluster string
	Epoch   uint64
	// Version is the binary's name and version, shown in logs and status. It is optional.
	Version string
	// IsDevelopment turns off the warning about clusters that cannot tolerate a failure.
	IsDevelopment bool
	// ListenAddress is the address that the node listens on.
	ListenAddress string
	// InitialMembers maps the voters of a new cluster to their addresses. It includes this node and must
	// be the same on all of them. It is used only while the node's log is empty. Such a node
	// waits for InitCluster, or until a cluster adds it.
	InitialMembers map[string]string
	// PeerContactDelay is how long after a start the node rejects InitCluster, and does not serve if it is the only
	// voter. It could be a wiped or reverted first node of a cluster that has grown, whose other nodes need time to dial it.
	PeerContactDelay time.Duration
	// FirstToken is the first fencing token of a new cluster. It must not exceed the first token of
	// engine.MaxEpoch. If it is 0, it is derived from the wall clock.
	FirstToken engine.Token
	// Federation is the name of the cluster's federation, if any. A federated cluster does not serve any
	// paths until it has a confirmed routing table.
	Federation string
	// AlertIgnoredPaths lists the paths that are never reported as stuck.
	AlertIgnoredPaths engine.IgnoredPaths

	// EngineLimits caps the size of the replicated state. It must be the same on all nodes and must never
	// change after bootstrap.
	EngineLimits engine.Limits
	// Proposer limits the length of the proposal queue and the size of each log entry. QuorumCheck
	// configures the timing of quorum checks.
	Proposer    propose.Config
	QuorumCheck quorum.Config

	// WatchConfig limits the number of watches and the event history kept for resuming them.
	WatchConfig watch.Config

	// OperatorPrincipals lists the principals that can change members, policies and permissions and revoke locks
	// until an ACL is configured. A trailing "*" matches any suffix, and an empty list denies everyone.
	// DefaultConfig uses "*", but lockstepd has no default.
	OperatorPrincipals []string

	// FairShareLimits limits each principal's use of connections and other node resources.
	FairShareLimits fairshare.Limits
	// StopTimeout is the time limit for a graceful shutdown, including the leadership transfer.
	// A node that is still loading its log finishes that first.
	StopTimeout time.Duration
}

// DefaultConfig returns the default configuration. The caller must set Node, Cluster, Epoch,
// ListenAddress and Address.
func DefaultConfig() Config {
	return Config{
		Config: raftwire.DefaultConfig(), EngineLimits: engine.DefaultLimits(),
		Proposer: propose.DefaultConfig(), QuorumCheck: quorum.DefaultConfig(), WatchConfig: watch.DefaultConfig(),
		OperatorPrincipals: []string{"*"},
		FirstToken:         1,
		FairShareLimits:    fairshare.DefaultLimits(),
		StopTimeout:        10 * time.Second,
	}
}

// Validate reports which fields are invalid, and why.
func (c Config) Validate() error {
	var problems []error
	addErrorIf := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf("nodes: "+format, args...))
		}
	}
	addErrorIf(c.ListenAddress == "", "ListenAddress is empty")
	addErrorIf(len(c.Node) > engine.MaxNodeNameBytes, "Node is %d bytes long; the limit is %d", len(c.Node), engine.MaxNodeNameBytes)
	if c.Federation != "" {
		err := cmp.Or(routes.ValidateName("federation", c.Federation), routes.ValidateName("cluster", c.Cluster))
		addErrorIf(err != nil, "%v", err)
	}
	addErrorIf(c.FirstToken > engine.FirstToken(engine.MaxEpoch), "FirstToken %d is too high", c.FirstToken)
	addErrorIf(c.StopTimeout <= 0, "StopTimeout %v is not positive", c.StopTimeout)
	if address, isMember := c.InitialMembers[c.Node]; len(c.InitialMembers) > 0 {
		addErrorIf(!isMember, "InitialMembers does not include this node, %q", c.Node)
		addErrorIf(isMember && address != c.Address, "InitialMembers lists %q at %q, but Address is %q", c.Node, address, c.Address)
	}
	for _, node := range slices.Sorted(maps.Keys(c.InitialMembers)) {
		problems = append(problems, raftwire.CheckAddress(c.InitialMembers[node]))
	}
	addErrorIf(c.QuorumCheck.Linger < 0, "QuorumCheck.Linger %v is negative", c.QuorumCheck.Linger)
	addErrorIf(c.QuorumCheck.RetryInterval <= 0, "QuorumCheck.RetryInterval %v is not positive", c.QuorumCheck.RetryInterval)
	addErrorIf(c.QuorumCheck.Timeout < c.QuorumCheck.RetryInterval,
		"QuorumCheck.Timeout %v is below QuorumCheck.RetryInterval %v", c.QuorumCheck.Timeout, c.QuorumCheck.RetryInterval)
	return errors.Join(append(problems,
		c.peersConfig().Validate(), c.Config.Validate(), c.Proposer.Validate(), c.WatchConfig.Validate(), c.engineConfig().Validate())...)
}

func (c Config) peersConfig() peers.Config {
	cfg := peers.DefaultConfig()
	cfg.Node = c.Node
	cfg.Cluster = c.Cluster
	cfg.Epoch = c.Epoch
	cfg.UserAgent = c.Version
	cfg.FairShareLimits = c.FairShareLimits
	return cfg
}

// detectorConfig returns the timing of the failure detector. It considers a leader dead after about 0.4
// HeartbeatTimeout.
func (c Config) detectorConfig() detector.Config {
	return detector.Config{CheckInterval: c.HeartbeatTimeout / 10, MissThreshold: 4}
}

func (c Config) engineConfig() engine.Config {
	return engine.Config{Epoch: c.Epoch, Limits: c.EngineLimits}
}
