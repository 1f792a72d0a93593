package raftwire

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// Raft only replicates an ID and an address for each member, so other attributes are encoded in the
// address and change atomically with it. The disk ID follows a "#", as in "10.0.0.1:7411#6b1f...". A
// trailing "+" marks a joining member, and "=n3" means that it replaces n3.
const (
	diskIDSeparator       = "#"
	joiningMemberSuffix   = "+"
	replacedNodeSeparator = "="
)

// encodeAddress encodes the member's address and attributes for the Raft configuration.
func (s Server) encodeAddress() raft.ServerAddress {
	encoded := s.Address
	if s.DiskID != "" || s.IsJoining || s.ReplacesNode != "" {
		encoded += diskIDSeparator + s.DiskID
	}
	if s.IsJoining {
		encoded += joiningMemberSuffix
	}
	if s.ReplacesNode != "" {
		encoded += replacedNodeSeparator + s.ReplacesNode
	}
	return raft.ServerAddress(encoded)
}

func decodeServer(s raft.Server) Server {
	address, disk, _ := strings.Cut(string(s.Address), diskIDSeparator)
	disk, replaces, _ := strings.Cut(disk, replacedNodeSeparator)
	disk, joining := strings.CutSuffix(disk, joiningMemberSuffix)
	return Server{
		Node: string(s.ID), Address: address, DiskID: disk, IsVoter: s.Suffrage == raft.Voter, IsJoining: joining, ReplacesNode: replaces,
	}
}

// CheckAddress returns an error if address is not in host:port form, or if it contains the reserved
// characters "#" or "+".
func CheckAddress(address string) error {
	if !strings.Contains(address, ":") || strings.ContainsAny(address, diskIDSeparator+joiningMemberSuffix) {
		return fmt.Errorf("raftwire: invalid address %q: use host:port with no %s or %s characters",
			address, diskIDSeparator, joiningMemberSuffix)
	}
	return nil
}

// Bootstrap writes the first configuration of a new cluster. Every voter may call it, with the same
// servers. It returns ErrAlreadyBootstrapped if the node already has state.
func (r *Raft) Bootstrap(servers []Server) error {
	return r.awaitFuture(context.Background(), func() raft.Future { return r.raft.BootstrapCluster(encodeConfiguration(servers)) })
}

// Members returns the voters and non-voters of the latest configuration, which may be uncommitted.
func (r *Raft) Members() []Server {
	return decodeServers(r.raft.GetConfiguration().Configuration())
}

// Voters returns the voting members.
func (r *Raft) Voters() []Server {
	return slices.DeleteFunc(r.Members(), func(s Server) bool { return !s.IsVoter })
}

// AnyMembersIndex is the expected index of an unconditional membership change.
const AnyMembersIndex uint64 = 0

// CheckMembersIndex returns ErrMembersChanged unless expectedIndex is MembersIndex or AnyMembersIndex.
func (r *Raft) CheckMembersIndex(expectedIndex uint64) error {
	if expectedIndex != AnyMembersIndex && expectedIndex != r.MembersIndex() {
		return ErrMembersChanged
	}
	return nil
}

// changeMembers appends a configuration entry. Raft checks the expected index again as it appends,
// because the request may wait behind an uncommitted change or across a leader change.
func (r *Raft) changeMembers(ctx context.Context, expectedIndex uint64, begin func() raft.Future) error {
	if err := r.CheckMembersIndex(expectedIndex); err != nil {
		return err
	}
	err := r.awaitFuture(ctx, begin)
	// Raft's own error is untyped.
	if IsRejection(err) && expectedIndex != AnyMembersIndex && r.log.configTracker.latestIndex.Load() > expectedIndex {
		return ErrMembersChanged
	}
	return err
}

// PutMember adds a member, updates its address or disk, or promotes it. It never demotes a voter.
//
// PutMember, DemoteVoter and RemoveMember are compare-and-set operations: they return ErrMembersChanged
// if expectedIndex fails CheckMembersIndex. They return ErrNotLeader if this node is not the leader, and
// ErrUnknownOutcome if the change may or may not have committed.
func (r *Raft) PutMember(ctx context.Context, s Server, expectedIndex uint64) error {
	return r.changeMembers(ctx, expectedIndex, func() raft.Future {
		if s.IsVoter {
			return r.raft.AddVoter(raft.ServerID(s.Node), s.encodeAddress(), expectedIndex, 0)
		}
		return r.raft.AddNonvoter(raft.ServerID(s.Node), s.encodeAddress(), expectedIndex, 0)
	})
}

// DemoteVoter turns a voter into a non-voter. A leader must not demote itself.
func (r *Raft) DemoteVoter(ctx context.Context, node string, expectedIndex uint64) error {
	return r.changeMembers(ctx, expectedIndex, func() raft.Future { return r.raft.DemoteVoter(raft.ServerID(node), expectedIndex, 0) })
}

// RemoveMember removes a member. If the leader is asked to remove itself, it transfers leadership first
// and returns ErrNotLeader, and the caller can ask the next leader.
//
// Self-removal could deadlock the cluster. If the leader failed before replicating the entry, it could
// never be elected again, yet the others would need its vote, which it would deny because their logs
// are shorter. Ongaro allows the removed node to campaign in this case (Consensus: Bridging Theory and
// Practice, section 4.2.2), but hashicorp/raft does not.
func (r *Raft) RemoveMember(ctx context.Context, node string, expectedIndex uint64) error {
	if node == r.cfg.Node && r.IsLeader() {
		if err := r.TransferLeadership(ctx, ""); err != nil {
			return err
		}
		return fmt.Errorf("%w: %s transferred leadership because it is being removed", ErrNotLeader, node)
	}
	return r.changeMembers(ctx, expectedIndex, func() raft.Future { return r.raft.RemoveServer(raft.ServerID(node), expectedIndex, 0) })
}

// Campaign starts an election as if the leader had transferred leadership to this node, so other nodes
// vote even if they still have a leader. It does nothing unless this node is a follower. It fails if
// Raft is busy, because a delayed election could depose a new leader.
func (r *Raft) Campaign() error {
	if r.raft.State() != raft.Follower || r.transport.dispatcher.electionTimer.isDeferred.Load() {
		return nil
	}
	ctx, cancel := r.transport.contextWithTimeout(campaignTimeout)
	defer cancel()
	_, err := r.transport.dispatcher.dispatch(ctx,
		&raft.TimeoutNowRequest{RPCHeader: newRPCHeader([]byte(r.transport.cfg.Node))}, make(chan raft.RPCResponse, 1))
	return err
}

// TransferLeadership transfers leadership to node. If node is empty, the most up-to-date member becomes
// leader. It returns when this node is no longer the leader.
func (r *Raft) TransferLeadership(ctx context.Context, node string) error {
	r.transport.activeLeaderTransfers.Add(1)
	defer r.transport.activeLeaderTransfers.Add(-1)
	state := r.raft.State()
	if state == raft.Candidate {
		// If Raft won the election before it saw the request, the paused timeout would be the time limit.
		return translateFutureError(raft.ErrNotLeader)
	}
	if state == raft.Leader {
		r.transport.dispatcher.electionTimer.endPause()
	}
	if node == "" {
		return r.awaitTransfer(ctx, r.raft.LeadershipTransfer)
	}
	for _, s := range r.Voters() {
		if s.Node == node {
			return r.awaitTransfer(ctx, func() raft.Future {
				return r.raft.LeadershipTransferToServer(raft.ServerID(s.Node), s.encodeAddress())
			})
		}
	}
	return fmt.Errorf("raftwire: %s is not a voter in this cluster", node)
}

// awaitTransfer is like awaitFuture, but reports the transfer's result to the watchdog, even if ctx is
// canceled first.
func (r *Raft) awaitTransfer(ctx context.Context, begin func() raft.Future) error {
	return r.awaitFuture(ctx, func() raft.Future {
		if r.deps.OnLeaderTransfer != nil {
			r.deps.OnLeaderTransfer()
		}
		r.transferWatchdog.beginTransfer()
		future := begin()
		setFutureShutdownCh(future, r.pendingProposals.raftStoppedCh)
		r.transferWatchdog.endTransfer(future.Error())
		return future
	})
}
