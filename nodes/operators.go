package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/rights"
	"lockstep/nodes/serve"
)

// ErrOldMember means that a member does not understand a new kind of log entry, or may not.
var ErrOldMember = errors.New("nodes: not all members understand this yet")

// Operator reports whether a principal may change what concerns the whole cluster. If there are rights,
// they decide: the principal needs admin at "/". Otherwise Config.Operators does.
func (n *Node) Operator(principal string) bool {
	if list := n.server.ACL(); list != nil && len(list.Rules) > 0 {
		return list.Of(principal).Operator()
	}
	return len(n.cfg.Operators) == 0 ||
		slices.ContainsFunc(n.cfg.Operators, func(pattern string) bool { return rights.Matches(pattern, principal) })
}

// preferred reports whether a principal may use what is reserved for operators. While everybody is an operator,
// nobody is preferred.
func (n *Node) preferred(principal string) bool {
	list := n.server.ACL()
	return (list != nil && len(list.Rules) > 0 || len(n.cfg.Operators) > 0) && n.Operator(principal)
}

// understoodWithin is how long a member may take to say what it understands.
const understoodWithin = time.Second

// Understood implements serve.Operators. A node that reads a command which it does not know has to
// stop, so a leader writes a new kind of command only when every member has said that it knows it.
func (n *Node) Understood(ctx context.Context, kind engine.CommandKind) error {
	for _, node := range namesOf(n.Members(), n.cfg.Node) {
		if !n.answers(node) {
			return fmt.Errorf("%w: %w", ErrOldMember, &serve.OldMemberError{Node: node, Silent: true})
		}
		if err := n.understands(ctx, node, kind); err != nil {
			return err
		}
	}
	return nil
}

// understands returns an error if a running member does not know a command.
func (n *Node) understands(ctx context.Context, node string, kind engine.CommandKind) error {
	known, err := n.abilitiesOf(ctx, node)
	if err == nil && known.GetCommand() < uint32(kind) {
		err = fmt.Errorf("%w: %w", ErrOldMember, &serve.OldMemberError{Node: node})
	}
	return err
}

// abilitiesOf returns what a running member says about its program. The result is nil if it does not answer in time.
func (n *Node) abilitiesOf(ctx context.Context, node string) (*lockstepv1.AbilitiesReply, error) {
	answered := make(chan *lockstepv1.AbilitiesReply, 1)
	n.asker.Ask(node, &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Abilities{Abilities: &lockstepv1.AbilitiesRequest{}}},
		func(reply *lockstepv1.PeerReply) { answered <- reply.GetAbilities() })
	timer := n.deps.Clocks.Mono.NewTimer(understoodWithin)
	defer timer.Stop()
	select {
	case known := <-answered:
		return known, nil
	case <-timer.Chan():
		return nil, nil //nolint:nilnil // nothing is known about it
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Abilities implements peerrpc.Answers.
func (a answers) Abilities() *lockstepv1.AbilitiesReply {
	return &lockstepv1.AbilitiesReply{Command: a.node.knows.Load(), Certificates: a.node.certificates()}
}

// certificates returns those that this node uses, or nil.
func (n *Node) certificates() *lockstepv1.Certificates {
	if n.deps.Certificates == nil {
		return nil
	}
	return n.deps.Certificates()
}
