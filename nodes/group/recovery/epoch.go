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
	// ErrClockBehind is returned by BeginEpoch if the clock is behind the time at which the state was saved, and
	// Config.KnownIssuedToken is 0.
	ErrClockBehind = errors.New("system clock is behind the saved data")
	// ErrInvalidMembers is returned by BeginEpoch if the node is not a member of the new cluster.
	ErrInvalidMembers = errors.New("invalid member list")
)

// maxClockSkew is the clock difference tolerated between the machine that saved the state and the
// one restoring it.
const maxClockSkew = 5 * time.Minute

// SavedState is the saved state that a new epoch starts from.
type SavedState struct {
	Engine *engine.Engine
	// Index and Term identify the last entry included in the state.
	Index, Term uint64
	// SavedAt is when the state was saved, or when its node last wrote to its disk.
	SavedAt time.Time
	// LatestKnownEpoch is a newer epoch that the cluster is known to have reached, or 0. It comes from an earlier
	// restore of the same state, whose clock may have been ahead.
	LatestKnownEpoch uint64
}

// Config describes the restored cluster.
type Config struct {
	// Cluster is the cluster name, and Node is the node being restored.
	Cluster, Node string
	// Federation, if set, makes the cluster wait to be activated, even if the state was saved before it
	// joined the federation.
	Federation string
	// Members maps the ID of every node in the restored cluster to its address. It must include Node,
	// from which the other nodes replicate the state.
	Members map[string]string
	// FormerMembers maps the old cluster's other members to their addresses when recovering a single node. The
	// node contacts them to detect whether another member was also recovered.
	FormerMembers map[string]string
	// FormerAddresses is identity.SingleNodeRecovery.FormerAddresses.
	FormerAddresses map[string]string
	// Now is the current time.
	Now time.Time
	// KnownIssuedToken is a token known to have been issued after the state was saved, or 0. The new epoch's
	// tokens are guaranteed to exceed it, even if the clocks are wrong.
	KnownIssuedToken uint64
	// MinLeaseRetention is the minimum time for which restored leases keep their locks.
	MinLeaseRetention time.Duration
	Rand              *rand.Rand
}

// EpochInfo describes a newly created epoch.
type EpochInfo struct {
	Epoch uint64 `json:"epoch"`
	// ClusterID is the new ID of the cluster.
	ClusterID string `json:"cluster_id"`
	// FirstToken is the first token that the cluster will issue.
	FirstToken    uint64        `json:"first_token,string"`
	LockRetention LockRetention `json:"lock_retention"`
	// LostRunsThrough is the latest scheduled time that counts as unfinished if it has no run record.
	LostRunsThrough time.Time `json:"lost_runs_through"`
}

// ExplainLostRuns returns newline-terminated text for the operator, describing what happens to run-once jobs
// and the release that this requires.
func (e EpochInfo) ExplainLostRuns() string {
	return fmt.Sprintf(`Scheduled runs up to %s UTC that have no record count as unfinished, and need --retry.
Named runs that started after the data was saved can run again.
Every node of the new cluster must run this release or a later one.
`, e.LostRunsThrough.Format(time.DateTime))
}

// NextEpoch returns the number of the next epoch for s. This is normally the current Unix time in seconds.
// If the previous epoch was created with a clock that was ahead, NextEpoch adds the time since the state
// was saved to that epoch instead. Callers must wait a second after creating an epoch, since two
// restores of the same state within a second would get the same number.
func NextEpoch(s SavedState, now time.Time, knownToken uint64) (uint64, error) {
	if knownToken == 0 && now.Before(s.SavedAt.Add(-maxClockSkew)) {
		return 0, fmt.Errorf("%w: the current time is %s, but the data was saved at %s; correct the clock, because fencing tokens depend on it",
			ErrClockBehind, now.UTC().Format(time.DateTime), s.SavedAt.UTC().Format(time.DateTime))
	}
	last := max(s.Engine.Epoch(), s.LatestKnownEpoch, engine.EpochOf(s.Engine.LastToken()))
	elapsedSeconds := max(1, uint64(max(0, now.Sub(s.SavedAt))/time.Second))
	return max(uint64(max(0, now.Unix())), last+elapsedSeconds, engine.EpochOf(engine.Token(knownToken))+1), nil
}

// restoreTime returns the time until which the old cluster may have started runs. It allows for a clock that is slightly
// behind the old cluster's. A greater difference means that the operator has overruled SavedAt with Config.KnownIssuedToken.
func restoreTime(s SavedState, now time.Time) time.Time {
	if s.SavedAt.After(now) && s.SavedAt.Sub(now) <= maxClockSkew {
		return s.SavedAt
	}
	return now
}

// BeginEpoch writes the initial state of a new epoch to a node's empty stores. It takes ownership of s.
// Errors wrap ErrClockBehind, ErrInvalidMembers, engine.ErrEpochMismatch or a storage error.
func BeginEpoch(stores raftwire.Stores, s SavedState, cfg Config) (EpochInfo, error) {
	if cfg.Members[cfg.Node] == "" {
		return EpochInfo{}, fmt.Errorf("%w: it must include this node (%s)", ErrInvalidMembers, cfg.Node)
	}
	epoch, err := NextEpoch(s, cfg.Now, cfg.KnownIssuedToken)
	if err != nil {
		return EpochInfo{}, err
	}
	if cfg.Federation != "" {
		s.Engine.AttachToFederation(cfg.Federation, cfg.Cluster)
	}
	from := s.Engine.Epoch()
	first, err := s.Engine.StartEpoch(epoch, cfg.MinLeaseRetention, restoreTime(s, cfg.Now))
	if err != nil {
		return EpochInfo{}, err
	}
	var id identity.RestoredIdentity
	if len(cfg.FormerMembers) > 0 || len(cfg.FormerAddresses) > 0 {
		stage := identity.SingleNodeRecovery{OldEpoch: from, Epoch: epoch, FormerMembers: cfg.FormerMembers, FormerAddresses: cfg.FormerAddresses}
		id, err = identity.NewRecoveredIdentity(cfg.Cluster, stage, cfg.Rand)
	} else {
		id, err = identity.NewRestoredIdentity(cfg.Cluster, epoch, len(cfg.Members), cfg.Rand)
	}
	if err != nil {
		return EpochInfo{}, err
	}
	start := raftwire.InitialState{Index: max(s.Index, 1), Term: max(s.Term, 1), Image: first, StableValues: id.StableStoreValues}
	for _, node := range slices.Sorted(maps.Keys(cfg.Members)) {
		address := cfg.Members[node]
		if err := raftwire.CheckAddress(address); err != nil {
			return EpochInfo{}, fmt.Errorf("%w: %w", ErrInvalidMembers, err)
		}
		member := raftwire.Server{Node: node, Address: address, IsJoining: true}
		if node == cfg.Node {
			member.DiskID = id.DiskID
			member.IsVoter = true
			member.IsJoining = false
		}
		start.Servers = append(start.Servers, member)
	}
	if err := start.Write(stores); err != nil {
		return EpochInfo{}, err
	}
	return EpochInfo{
		Epoch: epoch, ClusterID: id.ClusterID, FirstToken: uint64(engine.FirstToken(epoch)), LockRetention: lockRetentionOf(first),
		LostRunsThrough: first.LostRunsThrough(),
	}, nil
}

// CheckLeaseRetention validates a value for Config.MinLeaseRetention.
func CheckLeaseRetention(d time.Duration) error {
	if d < 0 || d > engine.MaxHold {
		return fmt.Errorf("%v is outside the range 0 to %v", d, engine.MaxHold)
	}
	return nil
}

// CheckFirstToken validates a cluster's initial fencing token.
func CheckFirstToken(token uint64) error {
	if engine.Token(token) > engine.FirstToken(engine.MaxEpoch) {
		return fmt.Errorf("%d is too large: fencing tokens are limited to 53 bits", token)
	}
	return nil
}
