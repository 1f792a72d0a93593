package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/fairshare"
)

// historyTimeout is the time limit for searching other nodes' audit logs. Clients can request a shorter one.
const historyTimeout = 4 * time.Second

// note writes a node-local audit record.
func (s *Server) note(r audit.Record) {
	if s.audit != nil {
		s.audit.Note(r)
	}
}

// AuditLost returns how many records this node could not write to its audit log.
func (s *Server) AuditLost() uint64 {
	if s.audit == nil {
		return 0
	}
	return s.audit.Lost()
}

// noteIfForbidden audits rejections caused by wrong credentials or missing permissions.
func (q *request) noteIfForbidden(rejected *engine.Rejected) {
	if rejected.Reason != engine.ReasonWrongCredential && rejected.Reason != engine.ReasonForbidden {
		return
	}
	path := rejected.Path
	if c, is := q.command.(*engine.AcquireLease); is && rejected.Cause == (engine.Cause{}) && lockpath.Validate(c.Path) == nil {
		path = c.Path // the principal has no permission anywhere
	}
	r := audit.Record{
		Action: audit.Rejected, Principal: q.Principal(), Path: cmp.Or(path, q.path), Reason: rejected.Detail, RelayNode: q.conn.key.node,
		Address: q.conn.client.Address, Credential: q.conn.client.Serial,
	}
	if !q.conn.relay {
		r.Host = q.conn.client.Address
	}
	q.server.note(r)
}

// listHistory searches the audit logs of all nodes. Any one log may have gaps from when its node was down.
func listHistory(q *request) {
	if err := q.conn.account.Take(fairshare.Searches, 1); err != nil {
		q.fail(exhausted(err))
		return
	}
	defer q.conn.account.Add(fairshare.Searches, -1)
	m, wait := proto.CloneOf(q.frame.GetListHistory()), historyTimeout
	if m.GetTimeoutNs() > 0 {
		wait = min(wait, time.Duration(m.GetTimeoutNs()))
	}
	if !q.operator() { // each node searches for half of the wait, which must not exceed MaxChargedWork
		m.TimeoutNs = int64(min(max(wait, time.Millisecond), 2*fairshare.MaxChargedWork))
	}
	query, _ := audit.FromRequest(m) // already validated by checkHistory
	q.searched = q.server.searchAll(q.ctx, m, query, wait, func(found *lockstepv1.History) {
		q.visibility().filterHistory(found, &query)
		q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_History{History: found}})
	})
}

// checkACLKnown returns nil if this node can authorize requests. After a restart, the ACL may be
// missing until a leader sends the commit index.
func (s *Server) checkACLKnown() *lockstepv1.Problem {
	s.RefreshLag()
	if s.CaughtUp() || s.ACL() != nil {
		return nil
	}
	return s.noLeader(lockstepv1.Code_CODE_NO_LEADER, s.id.Node+" cannot check permissions for the history "+
		"because it has not reached a leader since it started; try another node, or read the audit log files directly")
}

// searchResult is one node's response.
type searchResult struct {
	node    string
	found   audit.Found
	problem string
	work    time.Duration
}

// searchAll searches the audit logs on all nodes and passes the merged results to the callback. If wait elapses
// first, it passes the results received so far. It blocks until every node has finished or timed out, even if
// the client disconnects, so that abandoned searches cannot overload the other nodes. It returns the total
// search time, excluding time spent waiting for the network or for unavailable nodes.
func (s *Server) searchAll(
	ctx context.Context, m *lockstepv1.ListHistory, q audit.Query, wait time.Duration, response func(*lockstepv1.History),
) (work time.Duration) {
	nodes := s.nodes()
	responses := make(chan searchResult, len(nodes)+1)
	asked := map[string]bool{s.id.Node: true}
	for _, member := range nodes {
		node := member.GetNode()
		if asked[node] {
			continue
		}
		asked[node] = true
		s.asker.Ask(node, &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_History{History: m}}, func(r *lockstepv1.PeerReply) {
			response := searchResult{node: node, problem: r.GetProblem().GetDetail(), work: time.Duration(r.GetHistory().GetSearchTimeNs())}
			response.found = audit.FromResponse(r.GetHistory())
			if r.GetHistory() == nil && response.problem == "" {
				response.problem = "no response"
			}
			responses <- response
		})
	}
	began := s.clocks.Mono.Now()
	found, err := s.searchLocalLog(ctx, q)
	own := searchResult{node: s.id.Node, found: found, work: s.clocks.Mono.Since(began)}
	if err != nil {
		own.problem = err.Error()
	}
	responses <- own

	early, last := s.clocks.Mono.NewTimer(wait), s.clocks.Mono.NewTimer(historyTimeout)
	defer early.Stop()
	defer last.Stop()
	got := map[string]searchResult{}
	var respondOnce sync.Once
	respond := func() { response(merged(nodes, got, own.node, q.Limit)) }
	defer respondOnce.Do(respond)
	for len(got) < len(asked) {
		select {
		case a := <-responses:
			got[a.node] = a
			work += a.work
		case <-early.Chan():
			respondOnce.Do(respond)
		case <-last.Chan():
			return work
		}
	}
	return work
}

// merged combines the responses in member order, so that the result is deterministic.
func merged(members []*lockstepv1.Member, got map[string]searchResult, own string, limit int) *lockstepv1.History {
	var found []audit.Found
	var sources []*lockstepv1.HistorySource
	add := func(node string) {
		a, responded := got[node]
		if !responded {
			a.problem = "no response before the timeout"
		}
		if a.problem == "" {
			found = append(found, a.found)
		}
		sources = append(sources, &lockstepv1.HistorySource{Node: node, Problem: a.problem})
	}
	listed := false
	for _, m := range members {
		add(m.GetNode())
		listed = listed || m.GetNode() == own
	}
	if !listed {
		add(own)
	}
	all := audit.Merge(found, limit)
	response := audit.Respond(&all)
	response.Nodes = sources
	return response
}

// searchLocalLog searches this node's own audit log.
func (s *Server) searchLocalLog(ctx context.Context, q audit.Query) (audit.Found, error) {
	if s.audit == nil {
		return audit.Found{}, errors.New("audit log is disabled (audit.size is 0B)")
	}
	found, err := s.audit.Search(ctx, q)
	if err != nil {
		return audit.Found{}, fmt.Errorf("failed to read the audit log: %w", err)
	}
	return found, nil
}

// History implements peerrpc.Responder. It searches in the background to avoid blocking urgent
// requests on the same stream.
func (s *Server) History(ctx context.Context, m *lockstepv1.ListHistory, done func(*lockstepv1.History, *lockstepv1.Problem)) {
	q, err := audit.FromRequest(m)
	if err != nil {
		done(nil, invalid("%v", err))
		return
	}
	go func() {
		defer func() {
			if bug := recover(); bug != nil {
				s.ReportPanic("", bug)
				done(nil, invalid("internal error; see the server log"))
			}
		}()
		began := s.clocks.Mono.Now()
		found, err := s.searchLocalLog(ctx, q)
		if err != nil {
			done(nil, &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NOT_JOINED, Detail: err.Error()})
			return
		}
		response := audit.Respond(&found)
		response.SearchTimeNs = int64(s.clocks.Mono.Since(began))
		done(response, nil)
	}()
}

// formatChange formats a membership change for the audit log.
func formatChange(c *lockstepv1.ChangeMember) string {
	change := strings.ToLower(strings.TrimPrefix(c.GetChange().String(), "CHANGE_"))
	if from := cmp.Or(c.GetReplacedNode(), c.GetExpectedLeader()); from != "" {
		change += " " + from + " ->"
	}
	change += " " + c.GetNode()
	if c.GetAddress() != "" {
		change += " at " + c.GetAddress()
	}
	return change
}
