package serve

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/rights"
	"lockstep/internal/diagnosis"
)

const (
	// minSurveyTimeout is how long a survey waits for a node, unless the cluster is configured for long round trips.
	minSurveyTimeout = 500 * time.Millisecond
	// surveyPause is how long the result of a survey is reused.
	surveyPause = 500 * time.Millisecond
)

// surveys shares the status of all nodes among the clients that ask for it, so that the work of the other nodes does not grow with
// the number of clients.
type surveys struct {
	mu sync.Mutex
	// running is closed when the current survey ends. It is nil between surveys.
	running chan struct{}
	// latest is the result of the last survey, and ended its time.
	latest *lockstepv1.Cluster
	ended  time.Time
}

// surveyTimeout allows for two round trips: one for the request, and one for the other node's quorum check.
func (s *Server) surveyTimeout() time.Duration { return max(minSurveyTimeout, s.heartbeatTimeout*2/3) }

// survey returns when surveys.latest is recent.
func (s *Server) survey() {
	v := &s.surveys
	v.mu.Lock()
	if v.running == nil && (v.latest == nil || s.clocks.Mono.Since(v.ended) >= surveyPause) {
		v.running = make(chan struct{})
		go s.runSurvey()
	}
	running := v.running
	v.mu.Unlock()
	if running != nil {
		<-running
	}
}

// Survey returns the status of all members, from a survey that began after the call. The caller must not change it.
func (s *Server) Survey() *lockstepv1.Cluster {
	s.survey() // this one may have begun earlier
	s.clocks.Mono.Sleep(surveyPause)
	s.survey()
	s.surveys.mu.Lock()
	defer s.surveys.mu.Unlock()
	return s.surveys.latest
}

func (s *Server) runSurvey() {
	c := s.askAll()
	c.Leader = cmp.Or(diagnosis.Leader(c), silentLeader(c))
	v := &s.surveys
	v.mu.Lock()
	defer v.mu.Unlock()
	v.latest, v.ended = c, s.clocks.Mono.Now()
	close(v.running)
	v.running = nil
}

// askAll asks all members for their status, for at most surveyTimeout.
func (s *Server) askAll() *lockstepv1.Cluster {
	late := make(chan struct{})
	timer := s.clocks.Mono.AfterFunc(s.surveyTimeout(), func() { close(late) })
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
		asking.Go(func() { n.Status, n.Problem = s.statusOf(m.GetNode(), late) })
	}
	asking.Wait()
	return c
}

// statusOf asks one node, until late is closed.
func (s *Server) statusOf(node string, late <-chan struct{}) (st *lockstepv1.Status, problem string) {
	if node == s.id.Node {
		st = s.ProbedStatus()
		return st, st.GetWaits()
	}
	answer := make(chan *lockstepv1.Status, 1)
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Status{Status: &lockstepv1.GetStatus{}}}
	s.asker.Ask(node, request, func(r *lockstepv1.PeerReply) { answer <- r.GetStatus() })
	select {
	case st = <-answer:
	case <-late:
	}
	if st != nil {
		return st, st.GetWaits()
	}
	if why := s.peers.Refusal(node); why != "" {
		return nil, node + " is running, but not connected to " + s.id.Node + ": " + why
	}
	return nil, node + " does not answer " + s.id.Node
}

// ProbedStatus implements peerrpc.Answers. It waits for a quorum check for at most half the time of a survey.
func (s *Server) ProbedStatus() *lockstepv1.Status {
	if s.raft == nil {
		return nil
	}
	s.measure()
	timer := s.clocks.Mono.NewTimer(s.surveyTimeout() / 2)
	defer timer.Stop()
	select {
	case <-s.startProof().done:
	case <-timer.Chan():
	}
	return s.Status()
}

// silentLeader returns the leader that has just confirmed its quorum to another node, although it does not answer this one.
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

// getCluster replies with the latest survey. The findings follow from what the principal may see of it.
func getCluster(q *request) {
	s := q.server
	s.surveys.mu.Lock()
	c := proto.CloneOf(s.surveys.latest)
	s.surveys.mu.Unlock()
	// Before its first proof, this node may lack the rules that protect the counts of the other nodes.
	proved, _ := s.fresh.last()
	readsAll := q.conn.rights(s).May(rights.Read, "/")
	for _, n := range c.GetNodes() {
		visible := readsAll && (!proved.mono.IsZero() || n.GetMember().GetNode() == s.id.Node)
		if !visible && n.GetStatus() != nil {
			hideCounts(n.GetStatus())
		}
	}
	c.Findings = diagnosis.Findings(c, s.clocks.Wall())
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Cluster{Cluster: c}})
}
