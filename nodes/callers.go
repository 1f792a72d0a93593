package nodes

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/peers"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// Authenticate verifies a password and returns the peer to pass to AdmitGatewayClient. user must be empty or match the
// password's principal. address is the client IP address, with or without a port. Callers created from the peer
// are closed when the password is revoked, expires, or is no longer allowed from that address.
//
// A successful check takes about a microsecond. Before rejecting a password, the node spends up to two
// seconds catching up with the leader. The error is either the context's cause or a
// *serve.ProblemError, with CODE_NOT_PERMITTED for bad credentials and CODE_NO_LEADER or CODE_STOPPING
// if they could not be checked. It never includes the password or an incorrect user name.
func (n *Node) Authenticate(ctx context.Context, user, password, address string) (transport.Peer, error) {
	if !n.isRunning() {
		stopping := &lockstepv1.Problem{Code: lockstepv1.Code_CODE_STOPPING, Detail: "this node is not running; try another node"}
		return transport.Peer{}, &serve.ProblemError{Problem: stopping}
	}
	return n.server.Authenticate(ctx, user, password, address)
}

// AdmitGatewayClient registers a gateway client and returns the caller to pass to serve.HandleRequest. It returns
// ErrNotRunning if the node is not running. See serve.Server.AdmitGatewayClient for other errors.
func (n *Node) AdmitGatewayClient(peer transport.Peer) (*serve.Caller, error) {
	if !n.isRunning() {
		return nil, ErrNotRunning
	}
	return n.server.AdmitGatewayClient(peer)
}

// Watch serves a set of watches for a caller returned by AdmitGatewayClient, passing one frame at a time to send.
// In addition to the errors from watch.Hub.ServeWatchSet, it fails with serve.ErrCallerClosed if the caller is
// closed, and fails if this node is not a member. It is safe to call concurrently for the same caller.
func (n *Node) Watch(ctx context.Context, caller *serve.Caller, set *lockstepv1.WatchSet, send watch.SendFunc) error {
	ctx, cancel := caller.Context(ctx)
	defer cancel()
	deps, err := n.newWatchDeps(ctx, caller.Principal())
	if err != nil {
		return err
	}
	return n.watchHub.ServeWatchSet(ctx, deps, set, send)
}

func (n *Node) serveWatches(ctx context.Context, in *peers.InboundStream) {
	deps, err := n.newWatchDeps(ctx, in.Peer.Principal)
	if err != nil {
		in.Conn.Close(err.Error())
		return
	}
	n.watchHub.Serve(ctx, deps, in.Stream, in.FrameReader)
}

// newWatchDeps returns the dependencies for a principal's watches, or an error if this node cannot serve events.
func (n *Node) newWatchDeps(ctx context.Context, principal string) (watch.Deps, error) {
	if err := n.identity.Load().RemovalReason(); err != nil {
		return watch.Deps{}, err
	}
	return watch.Deps{
		StateSource: n.replica, Clock: n.deps.Clocks.Mono, Node: n.cfg.Node, Principal: principal, ACL: n.server.ACL,
		HasReplayedLog:  func() bool { return n.server.HasReplayedLog(ctx) },
		ACLVersion:      n.server.ACLVersion,
		ConfirmUpToDate: func(maxAge time.Duration) *lockstepv1.Problem { return n.server.ConfirmUpToDate(principal, maxAge) },
		IsOperator:      func() bool { return n.mayUseOperatorReserve(principal) },
		OnPanic:         func(bug any) { n.server.ReportPanic(principal, bug) },
	}, nil
}
