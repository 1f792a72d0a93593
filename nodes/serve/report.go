package serve

import (
	"fmt"
	"io"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/protoconv"
	"lockstep/transport"
)

// WriteBugReport writes the node's bug report to w. It is like Caller.Backup, but needs no quorum.
func (c *Caller) WriteBugReport(w io.Writer, abort func()) error {
	return c.downloadWithTimeout(abort, func() error { return c.server.sendBugReport(w, &c.gatewayInbox.peer) })
}

// sendBugReport writes a bug report if the client is an operator. If there is no quorum, it checks
// permissions against the last known ACL, like a stale read.
func (s *Server) sendBugReport(w io.Writer, client *transport.Peer) error {
	_ = s.syncWithLeader()
	// its snapshot may predate the ACL and treat everyone as an operator
	if syncedAt, _ := s.freshnessTracker.lastSync(); syncedAt.monoTime.IsZero() {
		return &ProblemError{s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, fmt.Sprintf(
			"%s has not caught up since it started, so it cannot check operator permissions; "+
				"collect its log and metrics instead", s.identity.Node))}
	}
	if err := s.requireOperator(client, "a report lists all locks and clients"); err != nil {
		return err
	}
	if s.writeBugReport == nil {
		return &ProblemError{protoconv.NewProblem(lockstepv1.Code_CODE_INVALID, "%s does not support bug reports", s.identity.Node)}
	}
	if !s.isSendingBugReport.CompareAndSwap(false, true) {
		return &ProblemError{&lockstepv1.Problem{
			Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, RetryAfterNs: int64(time.Second),
			Detail: "another report is in progress on this node; try again later",
		}}
	}
	defer s.isSendingBugReport.Store(false)
	s.writeAuditRecord(audit.Record{
		Action: audit.ActionBackupSent, Reason: "a bug report, excluding secrets and values",
		Principal: client.Principal, Host: client.Address, Address: client.Address, Credential: client.Credential,
	})
	return s.writeBugReport(w)
}

// WaitGraph returns the local wait-for graph for a bug report. It ignores permissions and does not
// need a quorum.
func (s *Server) WaitGraph() *lockstepv1.WaitGraph {
	view := s.replica.View().Unfiltered()
	query := engine.WaitGraphQuery{
		Prefix: "/", MaxTrees: maxWaitTrees, Now: view.Time(), IgnoredPaths: s.alertIgnoredPaths, Throttle: func() {},
	}
	if leadership := s.leaderTracker.Current(); leadership != nil {
		query.Now = max(query.Now, leadership.Now())
		query.Pollers = s.tryLockTracker.ActivePollers(query.Now)
	}
	graph := view.WaitGraph(query)
	out := protoconv.WaitGraph(&graph)
	out.ReadInfo = &lockstepv1.ReadInfo{Node: s.identity.Node, NowNs: uint64(query.Now)}
	var blockers []engine.SessionID
	for _, root := range graph.Roots {
		for _, holder := range root.Holders {
			blockers = append(blockers, holder.Session)
		}
	}
	slices.Sort(blockers)
	for _, session := range view.SessionsByID(slices.Compact(blockers)) {
		out.Sessions = append(out.Sessions, protoconv.Session(&session))
	}
	return out
}
