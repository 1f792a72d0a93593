package serve

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/diagnosis"
)

const (
	// minPeerStatusTimeout is the minimum timeout for fetching another node's status. Each half must
	// cover a round trip between regions.
	minPeerStatusTimeout = 800 * time.Millisecond
	// statusCacheTTL is how long a collected status is reused.
	statusCacheTTL = 500 * time.Millisecond
)

// clusterStatusCache caches the cluster status, so that the load on other nodes does not grow with the number
// of clients.
type clusterStatusCache struct {
	mu sync.Mutex
	// refreshDoneCh is closed when the current refresh finishes. It is nil if no refresh is in progress.
	refreshDoneCh chan struct{}
	latest        *lockstepv1.Cluster
	refreshedAt   time.Time
}

// peerStatusTimeout returns the timeout for fetching another node's status. It allows one round trip for
// the request and another for that node's quorum check.
func (s *Server) peerStatusTimeout() time.Duration {
	return max(minPeerStatusTimeout, s.heartbeatTimeout*2/3)
}

func (s *Server) refreshStatusIfStale() {
	cache := &s.statusCache
	cache.mu.Lock()
	if cache.refreshDoneCh == nil && (cache.latest == nil || s.clocks.Mono.Since(cache.refreshedAt) >= statusCacheTTL) {
		cache.refreshDoneCh = make(chan struct{})
		go s.refreshStatusCache()
	}
	running := cache.refreshDoneCh
	cache.mu.Unlock()
	if running != nil {
		<-running
	}
}

// ClusterStatus returns the status of all members, collected after the call began. The caller must not
// modify it.
func (s *Server) ClusterStatus() *lockstepv1.Cluster {
	s.refreshStatusIfStale() // this refresh may have started before the call
	s.clocks.Mono.Sleep(statusCacheTTL)
	s.refreshStatusIfStale()
	s.statusCache.mu.Lock()
	defer s.statusCache.mu.Unlock()
	return s.statusCache.latest
}

func (s *Server) refreshStatusCache() {
	c := s.fetchMemberStatuses()
	c.Leader = cmp.Or(diagnosis.FindLeader(c), findUnresponsiveLeader(c))
	cache := &s.statusCache
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cache.latest, cache.refreshedAt = c, s.clocks.Mono.Now()
	close(cache.refreshDoneCh)
	cache.refreshDoneCh = nil
}

func (s *Server) fetchMemberStatuses() *lockstepv1.Cluster {
	timeoutCh := make(chan struct{})
	timer := s.clocks.Mono.AfterFunc(s.peerStatusTimeout(), func() { close(timeoutCh) })
	defer timer.Stop()
	members := s.clusterMembers()
	if !slices.ContainsFunc(members, func(m *lockstepv1.Member) bool { return m.GetNode() == s.identity.Node }) {
		members = append(members, &lockstepv1.Member{Node: s.identity.Node}) // it has not joined yet, or was removed
	}
	c := &lockstepv1.Cluster{Name: s.identity.Cluster, Node: s.identity.Node}
	var wg sync.WaitGroup
	for _, m := range members {
		n := &lockstepv1.Cluster_Node{Member: m}
		c.Nodes = append(c.Nodes, n)
		wg.Go(func() {
			status, err := s.fetchNodeStatus(m.GetNode(), timeoutCh)
			if err != nil {
				n.Problem = err.Error()
			}
			n.Status = status
		})
	}
	wg.Wait()
	return c
}

// fetchNodeStatus gives up when timeoutCh is closed.
func (s *Server) fetchNodeStatus(node string, timeoutCh <-chan struct{}) (st *lockstepv1.Status, err error) {
	if node == s.identity.Node {
		return s.StatusForPeer(), nil
	}
	response := make(chan *lockstepv1.Status, 1)
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Status{Status: &lockstepv1.GetStatus{}}}
	s.peerRPC.SendRequest(node, request, func(r *lockstepv1.PeerReply) { response <- r.GetStatus() })
	select {
	case st = <-response:
	case <-timeoutCh:
	}
	if st != nil {
		return st, nil
	}
	if err := s.peers.RejectionReason(node); err != nil {
		return nil, fmt.Errorf("%snot connected to %s: %w", diagnosis.RunningNodePrefix, s.identity.Node, err)
	}
	return nil, errors.New("no response to " + s.identity.Node)
}

// StatusForPeer implements peerrpc.RequestHandler. It checks the quorum and the other voters for at
// most half of peerStatusTimeout.
func (s *Server) StatusForPeer() *lockstepv1.Status {
	if s.raft == nil {
		return nil
	}
	s.measureRoundTrips()
	timeoutCh := make(chan struct{})
	timer := s.clocks.Mono.AfterFunc(s.peerStatusTimeout()/2, func() { close(timeoutCh) })
	defer timer.Stop()
	round := s.startReadIndexRound()
	unreachable := s.findUnreachableVoters(timeoutCh)
	select {
	case <-round.done:
	case <-timeoutCh:
	}
	st := s.Status()
	st.UnreachableVoters = unreachable
	return st
}

// findUnresponsiveLeader finds a leader that did not respond to this node but has a quorum according to another
// node. It returns "" if there is none.
func findUnresponsiveLeader(c *lockstepv1.Cluster) string {
	for _, n := range c.GetNodes() {
		leader := n.GetStatus().GetLeader().GetNode()
		isUnresponsiveLeader := func(l *lockstepv1.Cluster_Node) bool {
			return l.GetMember().GetNode() == leader && l.GetStatus() == nil
		}
		if n.GetMember().GetNode() != c.GetNode() && n.GetStatus().GetQuorum() && slices.ContainsFunc(c.GetNodes(), isUnresponsiveLeader) {
			return leader
		}
	}
	return ""
}

// getClusterStatus replies with the cached cluster status. Problems are computed after filtering, so that
// they do not leak hidden data.
func getClusterStatus(req *request) {
	s := req.server
	s.statusCache.mu.Lock()
	c := proto.CloneOf(s.statusCache.latest)
	s.statusCache.mu.Unlock()
	// Hide the other nodes' counts if this node has not caught up since it started, because its ACL may be stale.
	syncedAt, _ := s.freshnessTracker.lastSync()
	for _, n := range c.GetNodes() {
		visible := req.newVisibilityFilter()
		visible.canSeeTotals = visible.canSeeTotals && (!syncedAt.monoTime.IsZero() || n.GetMember().GetNode() == s.identity.Node)
		if n.GetStatus() != nil {
			visible.filterStatus(n.GetStatus())
		}
	}
	problems := diagnosis.ClusterProblems(c)
	c.Problems, c.Health, c.Summary = problems.ToProto(), string(problems.ClusterState()), diagnosis.HealthSummary(c, problems)
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Cluster{Cluster: c}})
}
