package nodes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/identity"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// memberCheckInterval is how often the node looks for members that joined or left, and updates its
// connections.
const memberCheckInterval = 500 * time.Millisecond

// Run starts Raft and serves until ctx is canceled. It then shuts down gracefully: leadership is transferred,
// and in-flight requests either finish or fail with an unknown outcome. Canceling with ErrAborted skips these
// steps. Run returns nil after a requested shutdown, and must be called only once.
func (n *Node) Run(ctx context.Context) error {
	defer n.end()
	// Listen first, so that no state is modified if the port is already in use.
	listener, err := n.deps.Network.Listen(n.cfg.Listen)
	if err != nil {
		return fmt.Errorf("nodes: failed to listen: %w", err)
	}
	raft, err := raftwire.Open(n.cfg.Config, raftwire.Deps{
		Peers: n.peers, Stores: n.deps.Stores, Machine: n.replica,
		Clocks: n.deps.Clocks, Logger: n.deps.Logger, Halt: n.deps.Halt,
		Acknowledged: func(node string, term, index uint64) { n.identity.Load().Acknowledged(node, term, index) },
	})
	if err == nil {
		err = n.identify(raft)
	}
	if err != nil {
		listener.Close()
		n.peers.Close()
		return fmt.Errorf("nodes: %w", err)
	}
	n.server.Start(raft, n.identity.Load(), n.asker)
	watcher := n.detectorOf(raft)
	n.detector.Store(watcher)
	n.raft.Store(raft) // from here on, Status uses the server

	group, serving := errgroup.WithContext(n.lifetime)
	group.Go(func() error {
		defer n.listenerClosed.Store(true)
		return n.peers.Serve(serving, listener)
	})
	group.Go(func() error { return n.confirmAddress(serving, raft) })
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { n.tracker.Run(serving, n.electable(raft)) })
	loops.Go(func() { watcher.Run(serving) })
	loops.Go(func() { n.resignWhenSlow(serving, raft) })
	loops.Go(func() { n.followMembers(serving, raft) })
	loops.Go(func() { n.keepMembers(serving, raft) })
	loops.Go(func() { n.compareReplicas(serving, raft) })
	n.startedAt = n.deps.Clocks.Mono.Now()
	n.running.Store(true)
	n.deps.Logger.Info("node started", "address", listener.Addr(), "term", raft.Term())
	select {
	case <-ctx.Done():
	case <-serving.Done():
	}
	n.running.Store(false)
	return errors.Join(n.stop(ctx, raft), group.Wait())
}

// renewed wraps Raft on a restored node. Raft elects the node immediately because it is the only
// voter, but it must not act as leader until enough members have replicated its data.
type renewed struct {
	*raftwire.Raft
	identity *identity.Keeper
	complete atomic.Bool
}

// Leading implements leadership.Raft. It caches the result of Keeper.Complete, which can block on disk
// I/O. It calls Complete even if another node was elected, because this node does not become ready
// until that call succeeds.
func (r *renewed) Leading() bool {
	if !r.complete.Load() && r.hasLeader() && r.identity.Complete() {
		r.complete.Store(true)
	}
	return r.complete.Load() && r.Raft.Leading()
}

func (r *renewed) hasLeader() bool {
	leader, _ := r.Leader()
	return leader != "" || r.Raft.Leading()
}

func (n *Node) electable(raft *raftwire.Raft) leadership.Raft {
	if keeper := n.identity.Load(); !keeper.Complete() {
		return &renewed{Raft: raft, identity: keeper}
	}
	return raft
}

// identify loads the disk identity and uses it to authorize peer connections.
func (n *Node) identify(raft *raftwire.Raft) error {
	keeper, err := identity.Open(identity.Config{
		Node: n.cfg.Node, Address: n.cfg.Address, Cluster: n.cfg.Cluster, Epoch: n.cfg.Epoch,
		Members: n.cfg.Members,
	}, identity.Deps{
		Raft: raft, Epoch: n.replica.Epoch, Rand: n.rand, Clock: n.deps.Clocks.Mono,
		Logger: n.deps.Logger, Changed: n.peers.Retry, Halt: n.deps.Halt, SplitBrain: n.splitBrain,
		CreatingCluster: n.creatingCluster,
	})
	if err != nil {
		return errors.Join(err, raft.Shutdown(context.Background()))
	}
	n.identity.Store(keeper)
	n.peers.Identify(keeper)
	if err := n.checkNotCopy(); err != nil {
		return errors.Join(err, raft.Shutdown(context.Background()))
	}
	return nil
}

// stop shuts the node down, first transferring leadership unless it was aborted. A failed transfer is
// only logged, because no data is lost.
func (n *Node) stop(ctx context.Context, raft *raftwire.Raft) error {
	stopping, cancel := n.timeout(n.cfg.StopTimeout)
	defer cancel()
	atOnce := errors.Is(context.Cause(ctx), ErrAborted)
	if !atOnce && raft.Leading() && len(raft.Voters()) > 1 {
		handing, cancel := n.timeout(n.cfg.StopTimeout / 2)
		if err := raft.Transfer(handing, "" /* any voter */); err != nil {
			n.deps.Logger.Warn("failed to transfer leadership before shutdown", "reason", err)
		}
		cancel()
	}
	// Close streams first, so that Raft does not block on unread replies and clients can fail over.
	n.peers.Close()
	n.end()
	err := raft.Shutdown(stopping)
	n.deps.Logger.Info("node stopped", "at_once", atOnce)
	if err != nil {
		return fmt.Errorf("nodes: failed to stop: %w", err)
	}
	return nil
}

// timeout returns a context that expires after d on the node's clock.
func (n *Node) timeout(d time.Duration) (context.Context, context.CancelFunc) {
	return clocks.WithTimeout(context.Background(), n.deps.Clocks.Mono, d, context.DeadlineExceeded)
}

// followMembers keeps this node connected to the members of the latest configuration. Before the
// first configuration exists, it uses Config.Members.
func (n *Node) followMembers(ctx context.Context, raft *raftwire.Raft) {
	pace := poller{node: n, raft: raft, interval: memberCheckInterval, wake: raft.MembersSettled()}
	var known map[string]string
	var leftOut string
	for {
		now := n.members(raft)
		if !maps.Equal(now, known) {
			if at := now[n.cfg.Node]; at != "" && at != n.cfg.Address && !isWildcard(n.cfg.Address) {
				n.deps.Logger.Warn("advertised address does not match the member list, which can block a restart; see docs/operate/nodes.md",
					"expected", at, "advertised", n.cfg.Address)
			}
			if network, can := n.deps.Network.(transport.Prefetcher); can {
				network.Prefetch(slices.Sorted(maps.Values(now)))
			}
			known = now
		}
		if n.identity.Load().MayDialPeers() {
			n.peers.SetMembers(now)
		}
		var why string
		if err := n.identity.Load().LeftOut(); err != nil {
			why = err.Error()
		}
		if why != "" && why != leftOut {
			n.deps.Logger.Warn("this node is no longer a cluster member", "reason", why)
			n.peers.DropClients(why) // otherwise their watches would hang forever
		}
		leftOut = why
		if !pace.wait(ctx) {
			return
		}
	}
}

// isWildcard reports whether address refers to all interfaces.
func isWildcard(address string) bool {
	return strings.HasPrefix(address, "0.0.0.0:") || strings.HasPrefix(address, "[::]:") || strings.HasPrefix(address, ":")
}

func (n *Node) members(raft *raftwire.Raft) map[string]string {
	members := raft.Members()
	if len(members) == 0 {
		return n.cfg.Members
	}
	addresses := make(map[string]string, len(members))
	maps.Copy(addresses, n.identity.Load().Rivals())             // needed to detect a competing recovery
	for _, m := range slices.Concat(raft.Committed(), members) { // a removed node may be needed until the change is committed
		addresses[m.Node] = m.Address
	}
	return addresses
}
