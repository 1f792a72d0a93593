package recovery

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/identity"
)

var (
	// ErrClock is returned by Begin if the clock is behind the time at which the state was saved, and
	// Config.AboveToken is 0.
	ErrClock = errors.New("epoch: the clock is wrong")
	// ErrMembers is returned by Begin if the node is not a member of the new cluster.
	ErrMembers = errors.New("epoch: wrong members")
)

// skew is how far the clocks of the machines that save and restore a state may differ.
const skew = 5 * time.Minute

// State is the state from which an epoch begins.
type State struct {
	Engine *engine.Engine
	// Index and Term belong to the last entry of the state.
	Index, Term uint64
	// Saved is when the state was saved, or when its node last wrote to its disk.
	Saved time.Time
	// Later is a later epoch that the cluster is known to have had, or 0. An earlier restore of the same state has begun
	// it, perhaps with a clock that was ahead.
	Later uint64
}

// Config describes the cluster that begins the epoch.
type Config struct {
	// Cluster is the cluster's name. Node is the node that gets the state.
	Cluster, Node string
	// Federation, if not empty, makes the cluster wait for its activation even if the state predates
	// the federation.
	Federation string
	// Members maps all nodes, including Node, to their addresses. The other nodes copy the state.
	Members map[string]string
	// Others maps the other members of the old cluster to their addresses, if the node continues alone. The node
	// asks them whether one of them does, too.
	Others map[string]string
	// Now is the current time.
	Now time.Time
	// AboveToken is a token that was issued after the state was saved, or 0 if none is known. Tokens
	// of the new epoch are higher even if the clocks were wrong.
	AboveToken uint64
	// KeepLeases is the minimum time for which restored leases keep their locks.
	KeepLeases time.Duration
	Rand       *rand.Rand
}

// Begun describes an epoch that has begun.
type Begun struct {
	Epoch uint64 `json:"epoch"`
	// ClusterID is the new ID of the cluster.
	ClusterID string `json:"cluster_id"`
	// FirstToken is the first token that the cluster will issue.
	FirstToken uint64 `json:"first_token,string"`
	Kept       Kept   `json:"kept"`
}

// Next returns the number of the epoch that begins from a state. It is the current second, counted from
// 1970. If an earlier clock was ahead, it is the second that this clock would show. Two epochs that begin from one
// state in the same second would have the same number, so callers must let a second pass after each.
func Next(s State, now time.Time, above uint64) (uint64, error) {
	if above == 0 && now.Before(s.Saved.Add(-skew)) {
		return 0, fmt.Errorf("%w: it is %s here, but the data was saved at %s; set the clock, because fencing tokens depend on it",
			ErrClock, now.UTC().Format(time.DateTime), s.Saved.UTC().Format(time.DateTime))
	}
	last := max(s.Engine.Epoch(), s.Later, engine.EpochOf(s.Engine.LastToken()))
	passed := max(1, uint64(max(0, now.Sub(s.Saved))/time.Second))
	return max(uint64(max(0, now.Unix())), last+passed, engine.EpochOf(engine.Token(above))+1), nil
}

// Begin writes the first state of a new epoch to the empty stores of a node. s must not be used any
// more. Errors wrap ErrClock, ErrMembers or engine.ErrEpoch, or come from the stores.
func Begin(stores raftwire.Stores, s State, cfg Config) (Begun, error) {
	if cfg.Members[cfg.Node] == "" {
		return Begun{}, fmt.Errorf("%w: %s is not one of them", ErrMembers, cfg.Node)
	}
	number, err := Next(s, cfg.Now, cfg.AboveToken)
	if err != nil {
		return Begun{}, err
	}
	if cfg.Federation != "" {
		s.Engine.Attach(cfg.Federation, cfg.Cluster)
	}
	from := s.Engine.Epoch()
	first, err := s.Engine.Renew(number, cfg.KeepLeases)
	if err != nil {
		return Begun{}, err
	}
	var id identity.Renewed
	if len(cfg.Others) > 0 {
		id, err = identity.RecoverAlone(cfg.Cluster, identity.Recovery{From: from, Epoch: number, Others: cfg.Others}, cfg.Rand)
	} else {
		id, err = identity.Renew(cfg.Cluster, number, len(cfg.Members), cfg.Rand)
	}
	if err != nil {
		return Begun{}, err
	}
	start := raftwire.Start{Index: max(s.Index, 1), Term: max(s.Term, 1), Image: first, Values: id.Values}
	for _, node := range slices.Sorted(maps.Keys(cfg.Members)) {
		address := cfg.Members[node]
		if err := raftwire.CheckAddress(address); err != nil {
			return Begun{}, fmt.Errorf("%w: %w", ErrMembers, err)
		}
		member := raftwire.Server{Node: node, Address: address, Joining: true}
		if node == cfg.Node {
			member.Disk = id.Disk
			member.Voter = true
			member.Joining = false
		}
		start.Servers = append(start.Servers, member)
	}
	if err := start.Write(stores); err != nil {
		return Begun{}, err
	}
	return Begun{Epoch: number, ClusterID: id.Cluster, FirstToken: uint64(engine.FirstToken(number)), Kept: keptIn(first)}, nil
}

// CheckHold returns an error if a new epoch cannot keep leases for d.
func CheckHold(d time.Duration) error {
	if d < 0 || d > engine.MaxHold {
		return fmt.Errorf("%v is outside the range 0 to %v", d, engine.MaxHold)
	}
	return nil
}

// CheckFirstToken returns an error if no cluster can begin with a token.
func CheckFirstToken(token uint64) error {
	if engine.Token(token) > engine.FirstToken(engine.MaxEpoch) {
		return fmt.Errorf("%d leaves no room for tokens, which have 53 bits", token)
	}
	return nil
}
