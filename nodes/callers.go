package nodes

import (
	"context"
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/peers"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// Authenticate returns the peer for Admit that a password stands for. user is "" or the password's principal, and address is the
// caller's IP address, with or without a port. A caller of that peer ends when the password is revoked, expires, or may no longer
// be used from the address.
//
// Success takes about a microsecond. Before a node rejects a password, it catches up with the leader, for less than two seconds.
// The error is the cause of ctx or a *serve.ProblemError: CODE_NOT_PERMITTED for a rejection, and CODE_NO_LEADER or CODE_STOPPING
// if the node cannot know. It never contains the password or a wrong user.
func (n *Node) Authenticate(ctx context.Context, user, password, address string) (transport.Peer, error) {
	if !n.isRunning() {
		stopping := &lockstepv1.Problem{Code: lockstepv1.Code_CODE_STOPPING, Detail: "this node is not running: use another one"}
		return transport.Peer{}, &serve.ProblemError{Problem: stopping}
	}
	return n.server.Authenticate(ctx, user, password, address)
}

// Admit returns the caller with which serve.Handle answers the requests of a client of another protocol. It returns ErrStopping
// if the node is not running, and otherwise what serve.Server.Admit does.
func (n *Node) Admit(peer transport.Peer) (*serve.Caller, error) {
	if !n.isRunning() {
		return nil, ErrStopping
	}
	return n.server.Admit(peer)
}

// Watch serves a set of watches for a caller from Admit; see watch.Hub.Watch. It calls send with one
// frame at a time. The error may also wrap serve.ErrEnded, or say that this node is not a member. Any
// number of goroutines may call Watch for one caller.
func (n *Node) Watch(ctx context.Context, caller *serve.Caller, set *lockstepv1.WatchSet, send watch.Send) error {
	ctx, cancel := caller.Context(ctx)
	defer cancel()
	deps, err := n.watcher(ctx, caller.Principal())
	if err != nil {
		return err
	}
	return n.hub.Watch(ctx, deps, set, send)
}

func (n *Node) serveWatches(ctx context.Context, in *peers.Inbound) {
	deps, err := n.watcher(ctx, in.Peer.Principal)
	if err != nil {
		in.Conn.Close(err.Error())
		return
	}
	n.hub.Serve(ctx, deps, in.Stream, in.Frames)
}

// watcher returns what the watches of a principal are checked with, or why this node has no events.
func (n *Node) watcher(ctx context.Context, principal string) (watch.Deps, error) {
	if why := n.identity.Load().LeftOut(); why != "" {
		return watch.Deps{}, errors.New(why)
	}
	return watch.Deps{
		Source: n.replica, Clock: n.deps.Clocks.Mono, Node: n.cfg.Node, Principal: principal, ACL: n.server.ACL,
		Recovered:  func() bool { return n.server.Recovered(ctx) },
		ACLVersion: n.server.ACLVersion,
		Confirm:    func(maxAge time.Duration) *lockstepv1.Problem { return n.server.Confirm(principal, maxAge) },
		Operator:   func() bool { return n.preferred(principal) },
		Bug:        func(bug any) { n.server.ReportPanic(principal, bug) },
	}, nil
}
