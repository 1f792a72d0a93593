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

// peerSyncInterval is how often the node looks for members that joined or left, and updates its
// connections.
const peerSyncInterval = 500 * time.Millisecond

// Run starts Raft and serves until ctx is canceled. It then shuts down gracefully: leadership is
// transferred, and in-flight requests either finish or fail with an unknown outcome. Canceling with
// ErrSimulatedCrash skips these steps. Run returns nil after a requested shutdown, and must be
// called only once.
func (n *Node) Run(ctx context.Context) error {
	defer n.cancelLifetime()
	// Listen first, so that no state is modified if the port is already in use.
	listener, err := n.deps.Network.Listen(n.cfg.ListenAddress)
	if err != nil {
		return fmt.Errorf("nodes: failed to listen: %w", err)
	}
	raft, err := raftwire.Open(n.cfg.Config, raftwire.Deps{
		Peers: n.peers, Stores: n.deps.Stores, StateMachine: n.replica,
		Clocks: n.deps.Clocks, Logger: n.deps.Logger, Halt: n.deps.Halt, DeferSoleVoterElection: true,
		OnAppendAcked:    func(node string, term, index uint64) { n.identity.Load().RecordPeerAck(node, term, index) },
		OnLeaderTransfer: n.deps.OnLeaderTransfer,
	})
	if err == nil {
		err = n.openDiskIdentity(raft)
	}
	if err != nil {
		listener.Close()
		n.peers.Close()
		return fmt.Errorf("nodes: %w", err)
	}
	n.server.Start(raft, n.identity.Load(), n.peerRPC)
	failureDetector := n.newFailureDetector(raft)
	n.failureDetector.Store(failureDetector)
	n.raft.Store(raft) // from here on, Status uses the server

	group, serveCtx := errgroup.WithContext(n.lifetimeCtx)
	group.Go(func() error {
		defer n.listenerClosed.Store(true)
		return n.peers.Serve(serveCtx, listener)
	})
	group.Go(func() error { return n.confirmAdvertisedAddress(serveCtx, raft) })
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { n.leaderTracker.Run(serveCtx, n.wrapRaftIfRestored(raft)) })
	loops.Go(func() { failureDetector.Run(serveCtx) })
	loops.Go(func() { n.runSlowLeaderMonitor(serveCtx, raft) })
	loops.Go(func() { n.syncPeerConnections(serveCtx, raft) })
	loops.Go(func() { n.runMembershipLoop(serveCtx, raft) })
	loops.Go(func() { n.runDigestComparisons(serveCtx, raft) })
	n.startedAt = n.deps.Clocks.Mono.Now()
	n.running.Store(true)
	n.deps.Logger.Info("node started", "address", listener.Addr(), "term", raft.Term())
	select {
	case <-ctx.Done():
	case <-serveCtx.Done():
	}
	n.running.Store(false)
	return errors.Join(n.stop(ctx, raft), group.Wait())
}

// restoreGatedRaft wraps Raft on a restored node. Raft elects the node immediately because it is the only
// voter, but it must not act as leader until enough members have replicated its data.
type restoreGatedRaft struct {
	*raftwire.Raft
	identity         *identity.Manager
	mayServeAsLeader atomic.Bool
}

// IsLeader implements leadership.Raft. It caches the result of Manager.MayServeAsLeader, which can block on disk
// I/O. It calls MayServeAsLeader even if another node was elected, because this node does not become ready
// until that call succeeds.
func (r *restoreGatedRaft) IsLeader() bool {
	if !r.mayServeAsLeader.Load() && r.hasLeader() && r.identity.MayServeAsLeader() {
		r.mayServeAsLeader.Store(true)
	}
	return r.mayServeAsLeader.Load() && r.Raft.IsLeader()
}

func (r *restoreGatedRaft) hasLeader() bool {
	leader, _ := r.Leader()
	return leader != "" || r.Raft.IsLeader()
}

func (n *Node) wrapRaftIfRestored(raft *raftwire.Raft) leadership.Raft {
	if identityMgr := n.identity.Load(); !identityMgr.MayServeAsLeader() {
		return &restoreGatedRaft{Raft: raft, identity: identityMgr}
	}
	return raft
}

// openDiskIdentity loads the disk identity and uses it to authorize peer connections.
func (n *Node) openDiskIdentity(raft *raftwire.Raft) error {
	identityMgr, err := identity.Open(identity.Config{
		Node: n.cfg.Node, Address: n.cfg.Address, Cluster: n.cfg.Cluster, Epoch: n.cfg.Epoch,
		Members: n.cfg.InitialMembers, SoleVoterDelay: n.cfg.PeerContactDelay,
	}, identity.Deps{
		Raft: raft, Epoch: n.replica.Epoch, Rand: n.rand, Clock: n.deps.Clocks.Mono,
		Logger: n.deps.Logger, OnIdentityChange: n.peers.RedialNow, Halt: n.deps.Halt, SplitBrainMonitor: n.splitBrainMonitor,
		OnCreateCluster: n.notifyCreatingCluster,
	})
	if err != nil {
		return errors.Join(err, raft.Shutdown(context.Background()))
	}
	raft.SetDiskID(identityMgr.DiskID(n.cfg.Node))
	n.identity.Store(identityMgr)
	n.peers.SetIdentity(identityMgr)
	if err := n.checkNotDiskCopy(); err != nil {
		return errors.Join(err, raft.Shutdown(context.Background()))
	}
	return nil
}

// stop shuts the node down, first transferring leadership unless it was aborted. A failed transfer is
// only logged, because no data is lost.
func (n *Node) stop(ctx context.Context, raft *raftwire.Raft) error {
	stopCtx, cancel := n.newTimeoutContext(n.cfg.StopTimeout)
	defer cancel()
	isAborted := errors.Is(context.Cause(ctx), ErrSimulatedCrash)
	if !isAborted && raft.IsLeader() && len(raft.Voters()) > 1 {
		transferCtx, cancel := n.newTimeoutContext(n.cfg.StopTimeout / 2)
		if err := raft.TransferLeadership(transferCtx, "" /* any voter */); err != nil {
			n.deps.Logger.Warn("failed to transfer leadership before shutdown", "reason", err)
		}
		cancel()
	}
	// Close streams first, so that Raft does not block on unread replies and clients can fail over.
	n.peers.Close()
	n.cancelLifetime()
	err := raft.Shutdown(stopCtx)
	n.deps.Logger.Info("node stopped", "at_once", isAborted)
	if err != nil {
		return fmt.Errorf("nodes: failed to stop: %w", err)
	}
	return nil
}

func (n *Node) newTimeoutContext(d time.Duration) (context.Context, context.CancelFunc) {
	return clocks.WithTimeout(context.Background(), n.deps.Clocks.Mono, d, context.DeadlineExceeded)
}

// syncPeerConnections keeps this node connected to the members of the latest configuration. Before the
// first configuration exists, it uses Config.InitialMembers.
func (n *Node) syncPeerConnections(ctx context.Context, raft *raftwire.Raft) {
	pacer := backgroundLoopPacer{node: n, raft: raft, activeInterval: peerSyncInterval, wakeCh: raft.MembershipCommitCh()}
	var known map[string]string
	var lastReason string
	var lastMembers []raftwire.Server
	for {
		if members := raft.Members(); !slices.Equal(members, lastMembers) {
			n.server.OnMembersChanged()
			lastMembers = members
		}
		addresses := n.peerAddresses(raft)
		if !maps.Equal(addresses, known) {
			if stored := addresses[n.cfg.Node]; stored != "" && stored != n.cfg.Address && !isWildcardAddress(n.cfg.Address) {
				n.deps.Logger.Warn("advertised address does not match the member list, which can block a restart; see docs/operate/nodes.md",
					"expected", stored, "advertised", n.cfg.Address)
			}
			if network, ok := n.deps.Network.(transport.DNSPrefetcher); ok {
				network.Prefetch(slices.Sorted(maps.Values(addresses)))
			}
			known = addresses
		}
		if n.identity.Load().MayDialPeers() {
			n.peers.SetMembers(addresses)
		}
		var reason string
		if err := n.identity.Load().RemovalReason(); err != nil {
			reason = err.Error()
		}
		if reason != "" && reason != lastReason {
			n.deps.Logger.Warn("this node is no longer a cluster member", "reason", reason)
			n.peers.DisconnectClients(reason) // otherwise their watches would hang forever
		}
		lastReason = reason
		if !pacer.waitForNextPoll(ctx) {
			return
		}
	}
}

func isWildcardAddress(address string) bool {
	return strings.HasPrefix(address, "0.0.0.0:") || strings.HasPrefix(address, "[::]:") || strings.HasPrefix(address, ":")
}

func (n *Node) peerAddresses(raft *raftwire.Raft) map[string]string {
	members := raft.Members()
	if len(members) == 0 {
		return n.cfg.InitialMembers
	}
	addresses := make(map[string]string, len(members))
	maps.Copy(addresses, n.identity.Load().FormerMembers())             // needed to detect a competing recovery
	for _, m := range slices.Concat(raft.CommittedMembers(), members) { // a removed node may be needed until the change is committed
		addresses[m.Node] = m.Address
	}
	return addresses
}
