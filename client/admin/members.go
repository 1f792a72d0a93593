package admin

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

// MemberInfo describes a cluster member as seen by the leader.
type MemberInfo struct {
	client.Member
	Leader bool `json:"leader"`
	// Connected is set if the member is connected to the leader.
	Connected bool `json:"connected"`
	// Joining is true if the member will become a voter once it has registered its disk and caught up. A
	// voter whose disk is being replaced is demoted until then.
	Joining bool `json:"joining"`
	// DiskID is the member's disk ID, or empty if it is not yet known. Non-operators see a placeholder.
	DiskID string `json:"disk_id,omitempty"`
	// Replaces is the member being replaced, which is removed once this member has caught up.
	Replaces string `json:"replaces,omitempty"`
}

// IsReplica reports whether the member is a permanent non-voter. It serves watches and stale reads.
func (m MemberInfo) IsReplica() bool { return !m.Voter && !m.Joining }

// ListMembers returns the cluster members. It returns [client.ErrUnavailable] if the leader cannot be reached.
func (a *Client) ListMembers(ctx context.Context) ([]MemberInfo, error) {
	list, err := a.fetchMemberList(ctx, "list members")
	return memberInfosFromProto(list), err
}

// AddMember adds a node, which its peers can reach at address. Start the new node without a member
// list. It becomes a voter once it has caught up.
func (a *Client) AddMember(ctx context.Context, node, address string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "add member "+node,
		&lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_ADD, Node: node, Address: address})
}

// AddReplica adds a non-voting member, which replicates all data and serves watches and stale reads.
func (a *Client) AddReplica(ctx context.Context, node, address string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "add replica "+node,
		&lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_ADD_REPLICA, Node: node, Address: address})
}

// PromoteMember promotes a replica to a voter once it has caught up.
func (a *Client) PromoteMember(ctx context.Context, node string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "promote member "+node, &lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_PROMOTE, Node: node})
}

// DemoteMember demotes a voter to a replica. It fails if the cluster needs the member's vote.
func (a *Client) DemoteMember(ctx context.Context, node string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "demote member "+node, &lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_DEMOTE, Node: node})
}

// ReplaceMember allows a member that lost its disk to rejoin with an empty one. The member cannot vote
// until it has caught up.
func (a *Client) ReplaceMember(ctx context.Context, node string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "replace member "+node, &lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_REPLACE, Node: node})
}

// ReplaceMemberWithNode replaces the member old, which may be down, with a different node. The new node
// joins as a non-voter. Once it has caught up, it is promoted and the old member is removed. address
// may be empty if the new node is already a replica.
func (a *Client) ReplaceMemberWithNode(ctx context.Context, old, node, address string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "replace member "+old, &lockstepv1.ChangeMember{
		Change: lockstepv1.ChangeMember_CHANGE_REPLACE, ReplacedNode: old, Node: node, Address: address,
	})
}

// SetMemberAddress changes a member's address. Its data and voting status are unaffected.
func (a *Client) SetMemberAddress(ctx context.Context, node, address string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "move member "+node,
		&lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_SET_ADDRESS, Node: node, Address: address})
}

// ForceMemberAddress is like SetMemberAddress, but skips the check that enough other voters are reachable.
func (a *Client) ForceMemberAddress(ctx context.Context, node, address string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "move member "+node,
		&lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_SET_ADDRESS, Node: node, Address: address, Force: true})
}

// RemoveMember removes a node from the cluster. It fails if the cluster needs the member's vote.
func (a *Client) RemoveMember(ctx context.Context, node string) ([]MemberInfo, error) {
	return a.changeMember(ctx, "remove member "+node, &lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_REMOVE, Node: node})
}

// TransferLeadership transfers leadership to a voter and waits until it is serving requests. If node
// is empty, the most up-to-date follower is chosen.
func (a *Client) TransferLeadership(ctx context.Context, node string) ([]MemberInfo, error) {
	members, err := a.ListMembers(ctx)
	if err != nil {
		return nil, err
	}
	change := &lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_TRANSFER, Node: node}
	for _, m := range members {
		if m.Leader {
			change.ExpectedLeader = m.Node
		}
	}
	return a.changeMember(ctx, "transfer leadership", change)
}

func (a *Client) changeMember(ctx context.Context, op string, change *lockstepv1.ChangeMember) ([]MemberInfo, error) {
	if err := a.backend.CheckString(op, "the name and address", change.GetNode()+change.GetAddress()+change.GetReplacedNode()); err != nil {
		return nil, err
	}
	change.ClientLabel = a.backend.Agent()
	change.Host = a.backend.Host()
	for conflicts := 1; ; conflicts++ {
		list, err := a.fetchMemberList(ctx, op)
		if err != nil {
			return nil, err
		}
		request := proto.CloneOf(change)
		request.SetPreconditions(list)
		list, err = a.sendMemberRequest(ctx, op, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeMember{ChangeMember: request}})
		// A new version makes this a new request, which is only safe if no attempt can have taken effect.
		canResend := errors.Is(err, client.ReasonMembershipChanged) && !errors.Is(err, client.ErrOutcomeUnknown)
		if !canResend || conflicts == lockstepv1.MaxChangeMemberAttempts {
			return memberInfosFromProto(list), err
		}
	}
}

func (a *Client) fetchMemberList(ctx context.Context, op string) (*lockstepv1.MemberList, error) {
	return a.sendMemberRequest(ctx, op,
		&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListMembers{ListMembers: &lockstepv1.ListMembers{}}})
}

func (a *Client) sendMemberRequest(ctx context.Context, op string, frame *lockstepv1.ClientFrame) (*lockstepv1.MemberList, error) {
	f, err := a.backend.Send(ctx, op, frame.GetChangeMember() != nil, frame)
	return expectResponse(op, f.GetMemberList(), err)
}

func memberInfosFromProto(list *lockstepv1.MemberList) (all []MemberInfo) {
	for _, m := range list.GetMembers() {
		all = append(all, memberInfo(m))
	}
	return all
}
