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

// historySearchTimeout is the time limit for searching other nodes' audit logs. Clients can request a shorter one.
const historySearchTimeout = 4 * time.Second

func (s *Server) writeAuditRecord(r audit.Record) {
	if s.auditLog != nil {
		s.auditLog.AddRecord(r)
	}
}

// AuditRecordsLost returns how many records this node could not write to its audit log.
func (s *Server) AuditRecordsLost() uint64 {
	if s.auditLog == nil {
		return 0
	}
	return s.auditLog.LostRecords()
}

func (req *request) auditIfForbidden(rejected *engine.Rejected) {
	if rejected.Reason != engine.ReasonWrongCredential && rejected.Reason != engine.ReasonForbidden {
		return
	}
	path := rejected.Path
	if c, ok := req.command.(*engine.AcquireLease); ok && rejected.Cause == (engine.Cause{}) && lockpath.Validate(c.Path) == nil {
		path = c.Path // the principal has no permission anywhere
	}
	r := audit.Record{
		Action: audit.ActionRejected, Principal: req.Principal(), Path: cmp.Or(path, req.readPath),
		Reason: rejected.Detail, RelayNode: req.conn.key.relayNode,
		Address: req.conn.peer.Address, Credential: req.conn.peer.Credential,
	}
	if !req.conn.isRelayed {
		r.Host = req.conn.peer.Address
	}
	req.server.writeAuditRecord(r)
}

// listHistory searches the audit logs of all nodes. Any one log may have gaps from when its node was down.
func listHistory(req *request) {
	if err := req.conn.usageAccount.Allocate(fairshare.ResourceSearches, 1); err != nil {
		req.fail(resourceExhaustedProblem(err))
		return
	}
	defer req.conn.usageAccount.AdjustUsage(fairshare.ResourceSearches, -1)
	m, wait := proto.CloneOf(req.frame.GetListHistory()), historySearchTimeout
	if m.GetTimeoutNs() > 0 {
		wait = min(wait, time.Duration(m.GetTimeoutNs()))
	}
	if !req.isOperator() { // each node searches for half of the wait, which must not exceed MaxChargedCPUTime
		m.TimeoutNs = int64(min(max(wait, time.Millisecond), 2*fairshare.MaxChargedCPUTime))
	}
	query, _ := audit.QueryFromProto(m) // already validated by checkListHistory
	req.auditSearchTime = req.server.searchAllAuditLogs(req.ctx, m, query, wait, func(found *lockstepv1.History) {
		req.newVisibilityFilter().filterHistory(found, &query)
		req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_History{History: found}})
	})
}

// checkACLLoaded returns nil if this node can authorize requests. After a restart, the ACL may be
// missing until a leader sends the commit index.
func (s *Server) checkACLLoaded() *lockstepv1.Problem {
	s.RefreshLag()
	if s.HasCaughtUp() || s.ACL() != nil {
		return nil
	}
	return s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, s.identity.Node+" cannot check permissions for the history "+
		"because it has not reached a leader since it started; try another node, or read the audit log files directly")
}

type auditSearchResult struct {
	node       string
	matches    audit.SearchResult
	problem    string
	searchTime time.Duration
}

// searchAllAuditLogs searches the audit logs on all nodes and passes the merged results to the
// callback. If wait elapses first, it passes the results received so far. It blocks until every
// node has finished or timed out, even if the client disconnects, so that abandoned searches cannot
// overload the other nodes. It returns the total search time, excluding time spent waiting for the
// network or for unavailable nodes.
func (s *Server) searchAllAuditLogs(
	ctx context.Context, m *lockstepv1.ListHistory, q audit.Query, wait time.Duration, onResult func(*lockstepv1.History),
) (searchTime time.Duration) {
	nodes := s.clusterMembers()
	responses := make(chan auditSearchResult, len(nodes)+1)
	requested := map[string]bool{s.identity.Node: true}
	for _, member := range nodes {
		node := member.GetNode()
		if requested[node] {
			continue
		}
		requested[node] = true
		s.peerRPC.SendRequest(node, &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_History{History: m}}, func(r *lockstepv1.PeerReply) {
			onResult := auditSearchResult{
				node: node, problem: r.GetProblem().GetDetail(), searchTime: time.Duration(r.GetHistory().GetSearchTimeNs()),
			}
			onResult.matches = audit.ResultFromProto(r.GetHistory())
			if r.GetHistory() == nil && onResult.problem == "" {
				onResult.problem = "no response"
			}
			responses <- onResult
		})
	}
	began := s.clocks.Mono.Now()
	found, err := s.searchLocalAuditLog(ctx, q)
	own := auditSearchResult{node: s.identity.Node, matches: found, searchTime: s.clocks.Mono.Since(began)}
	if err != nil {
		own.problem = err.Error()
	}
	responses <- own

	replyTimer, giveUpTimer := s.clocks.Mono.NewTimer(wait), s.clocks.Mono.NewTimer(historySearchTimeout)
	defer replyTimer.Stop()
	defer giveUpTimer.Stop()
	got := map[string]auditSearchResult{}
	var respondOnce sync.Once
	respond := func() { onResult(mergeAuditResults(nodes, got, own.node, q.Limit)) }
	defer respondOnce.Do(respond)
	for len(got) < len(requested) {
		select {
		case result := <-responses:
			got[result.node] = result
			searchTime += result.searchTime
		case <-replyTimer.Chan():
			respondOnce.Do(respond)
		case <-giveUpTimer.Chan():
			return searchTime
		}
	}
	return searchTime
}

// mergeAuditResults combines the responses in member order, so that the result is deterministic.
func mergeAuditResults(members []*lockstepv1.Member, got map[string]auditSearchResult, localNode string, limit int) *lockstepv1.History {
	var found []audit.SearchResult
	var sources []*lockstepv1.HistorySource
	add := func(node string) {
		result, responded := got[node]
		if !responded {
			result.problem = "no response before the timeout"
		}
		if result.problem == "" {
			found = append(found, result.matches)
		}
		sources = append(sources, &lockstepv1.HistorySource{Node: node, Problem: result.problem})
	}
	listed := false
	for _, m := range members {
		add(m.GetNode())
		listed = listed || m.GetNode() == localNode
	}
	if !listed {
		add(localNode)
	}
	all := audit.MergeResults(found, limit)
	response := audit.ResultToProto(&all)
	response.Nodes = sources
	return response
}

func (s *Server) searchLocalAuditLog(ctx context.Context, q audit.Query) (audit.SearchResult, error) {
	if s.auditLog == nil {
		return audit.SearchResult{}, errors.New("audit log is disabled (audit.size is 0B)")
	}
	found, err := s.auditLog.Search(ctx, q)
	if err != nil {
		return audit.SearchResult{}, fmt.Errorf("failed to read the audit log: %w", err)
	}
	return found, nil
}

// SearchHistory implements peerrpc.RequestHandler. It searches in the background to avoid blocking urgent
// requests on the same stream.
func (s *Server) SearchHistory(ctx context.Context, m *lockstepv1.ListHistory, done func(*lockstepv1.History, *lockstepv1.Problem)) {
	q, err := audit.QueryFromProto(m)
	if err != nil {
		done(nil, invalidRequestProblem("%v", err))
		return
	}
	go func() {
		defer func() {
			if panicValue := recover(); panicValue != nil {
				s.ReportPanic("", panicValue)
				done(nil, invalidRequestProblem("internal error; see the server log"))
			}
		}()
		began := s.clocks.Mono.Now()
		found, err := s.searchLocalAuditLog(ctx, q)
		if err != nil {
			done(nil, &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NOT_JOINED, Detail: err.Error()})
			return
		}
		response := audit.ResultToProto(&found)
		response.SearchTimeNs = int64(s.clocks.Mono.Since(began))
		done(response, nil)
	}()
}

func formatMemberChange(c *lockstepv1.ChangeMember) string {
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
