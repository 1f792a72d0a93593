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
	// minStatusTimeout is the minimum timeout for fetching another node's status. Each half must
	// cover a round trip between regions.
	minStatusTimeout = 800 * time.Millisecond
	// statusCacheTTL is how long a collected status is reused.
	statusCacheTTL = 500 * time.Millisecond
)

// statusCache caches the cluster status, so that the load on other nodes does not grow with the number
// of clients.
type statusCache struct {
	mu sync.Mutex
	// running is closed when the current refresh finishes. It is nil if no refresh is in progress.
	running chan struct{}
	// latest is the result of the last refresh, and ended is when that refresh finished.
	latest *lockstepv1.Cluster
	ended  time.Time
}

// statusTimeout returns the timeout for fetching another node's status. It allows one round trip for
// the request and another for that node's quorum check.
func (s *Server) statusTimeout() time.Duration { return max(minStatusTimeout, s.heartbeatTimeout*2/3) }

// collectStatus refreshes statusCache.latest if it is stale.
func (s *Server) collectStatus() {
	v := &s.statusCache
	v.mu.Lock()
	if v.running == nil && (v.latest == nil || s.clocks.Mono.Since(v.ended) >= statusCacheTTL) {
		v.running = make(chan struct{})
		go s.refreshStatusCache()
	}
	running := v.running
	v.mu.Unlock()
	if running != nil {
		<-running
	}
}

// ClusterStatus returns the status of all members, collected after the call began. The caller must not
// modify it.
func (s *Server) ClusterStatus() *lockstepv1.Cluster {
	s.collectStatus() // this refresh may have started before the call
	s.clocks.Mono.Sleep(statusCacheTTL)
	s.collectStatus()
	s.statusCache.mu.Lock()
	defer s.statusCache.mu.Unlock()
	return s.statusCache.latest
}

func (s *Server) refreshStatusCache() {
	c := s.askAll()
	c.Leader = cmp.Or(diagnosis.Leader(c), silentLeader(c))
	v := &s.statusCache
	v.mu.Lock()
	defer v.mu.Unlock()
	v.latest, v.ended = c, s.clocks.Mono.Now()
	close(v.running)
	v.running = nil
}

// askAll fetches the status of all members, waiting up to statusTimeout.
func (s *Server) askAll() *lockstepv1.Cluster {
	late := make(chan struct{})
	timer := s.clocks.Mono.AfterFunc(s.statusTimeout(), func() { close(late) })
	defer timer.Stop()
	members := s.nodes()
	if !slices.ContainsFunc(members, func(m *lockstepv1.Member) bool { return m.GetNode() == s.id.Node }) {
		members = append(members, &lockstepv1.Member{Node: s.id.Node}) // it has not joined yet, or was removed
	}
	c := &lockstepv1.Cluster{Name: s.id.Cluster, Node: s.id.Node}
	var asking sync.WaitGroup
	for _, m := range members {
		n := &lockstepv1.Cluster_Node{Member: m}
		c.Nodes = append(c.Nodes, n)
		asking.Go(func() {
			status, err := s.statusOf(m.GetNode(), late)
			if err != nil {
				n.Problem = err.Error()
			}
			n.Status = status
		})
	}
	asking.Wait()
	return c
}

// statusOf fetches one node's status, giving up when late is closed.
func (s *Server) statusOf(node string, late <-chan struct{}) (st *lockstepv1.Status, err error) {
	if node == s.id.Node {
		return s.ProbedStatus(), nil
	}
	response := make(chan *lockstepv1.Status, 1)
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Status{Status: &lockstepv1.GetStatus{}}}
	s.asker.Ask(node, request, func(r *lockstepv1.PeerReply) { response <- r.GetStatus() })
	select {
	case st = <-response:
	case <-late:
	}
	if st != nil {
		return st, nil
	}
	if err := s.peers.Rejection(node); err != nil {
		return nil, fmt.Errorf("running, but not connected to %s: %w", s.id.Node, err)
	}
	return nil, errors.New("no response to " + s.id.Node)
}

// ProbedStatus implements peerrpc.Responder. It checks the quorum and the other voters for at most half of statusTimeout.
func (s *Server) ProbedStatus() *lockstepv1.Status {
	if s.raft == nil {
		return nil
	}
	s.measure()
	late := make(chan struct{})
	timer := s.clocks.Mono.AfterFunc(s.statusTimeout()/2, func() { close(late) })
	defer timer.Stop()
	proof := s.startProof()
	unreachable := s.probeVoters(late)
	select {
	case <-proof.done:
	case <-late:
	}
	st := s.Status()
	st.UnreachableVoters = unreachable
	return st
}

// silentLeader finds a leader that did not respond to this node but has a quorum according to another
// node. It returns "" if there is none.
func silentLeader(c *lockstepv1.Cluster) string {
	for _, n := range c.GetNodes() {
		leader := n.GetStatus().GetLeader().GetNode()
		silent := func(l *lockstepv1.Cluster_Node) bool {
			return l.GetMember().GetNode() == leader && l.GetStatus() == nil
		}
		if n.GetMember().GetNode() != c.GetNode() && n.GetStatus().GetQuorum() && slices.ContainsFunc(c.GetNodes(), silent) {
			return leader
		}
	}
	return ""
}

// getCluster replies with the cached cluster status. Problems are computed after filtering, so that
// they do not leak hidden data.
func getCluster(q *request) {
	s := q.server
	s.statusCache.mu.Lock()
	c := proto.CloneOf(s.statusCache.latest)
	s.statusCache.mu.Unlock()
	// Hide the other nodes' counts if this node has not caught up since it started, because its ACL may be stale.
	proved, _ := s.fresh.last()
	for _, n := range c.GetNodes() {
		visible := q.visibility()
		visible.totals = visible.totals && (!proved.mono.IsZero() || n.GetMember().GetNode() == s.id.Node)
		if n.GetStatus() != nil {
			visible.filterStatus(n.GetStatus())
		}
	}
	problems := diagnosis.Problems(c)
	c.Problems, c.Health, c.Summary = problems.Proto(), string(problems.State()), diagnosis.Summary(c, problems)
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Cluster{Cluster: c}})
}
