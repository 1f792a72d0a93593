package raftwire

import "github.com/hashicorp/raft"

// campaignToCommitDemotion lets a demoted node become leader temporarily to commit its own demotion (rule U14).
//
// Suppose that the leader of a four-voter cluster demotes a node and fails after replicating the
// change to that node only. The other two need its vote, but it rejects them because its log is
// longer. It has to win the election itself and step down once the change commits (Ongaro, Consensus:
// Bridging Theory and Practice, section 4.2.2).
//
// A removed node may never find out that its removal committed. To avoid disrupting the cluster, it
// runs a pre-vote first, which fails if the voters have a leader or a longer log.
func (r *Raft) campaignToCommitDemotion(request raft.RequestPreVoteRequest) {
	own := logPosition{r.LastIndex(), r.LastTerm()}
	if _, leader := r.raft.LeaderWithID(); leader != "" || r.IsMembershipCommitted() ||
		!(logPosition{request.LastLogIndex, request.LastLogTerm}).isOlderThan(own) {
		return
	}
	voters := r.Voters()
	granted := make(chan bool, len(voters))
	for _, v := range voters {
		if v.Node == r.cfg.Node {
			return // this node is a voter, so Raft starts elections as usual
		}
	}
	for _, v := range voters {
		go func() {
			var reply raft.RequestPreVoteResponse
			err := r.transport.RequestPreVote(raft.ServerID(v.Node), "", &raft.RequestPreVoteRequest{
				RPCHeader: newRPCHeader([]byte(r.cfg.Node)), Term: r.Term() + 1, LastLogIndex: own.index, LastLogTerm: own.term,
			}, &reply)
			granted <- err == nil && reply.Granted
		}()
	}
	// Stop at a majority instead of waiting for unreachable nodes, since the change could commit in the meantime.
	votes, responses := 0, 0
	for ; responses < len(voters) && votes <= len(voters)/2; responses++ {
		if <-granted {
			votes++
		}
	}
	if _, leader := r.raft.LeaderWithID(); votes <= len(voters)/2 || leader != "" || r.IsMembershipCommitted() {
		return
	}
	r.deps.Logger.Warn("starting an election to commit this node's pending demotion or removal")
	if err := r.Campaign(); err != nil {
		r.deps.Logger.Info("failed to start an election; will retry on the next vote request", "reason", err)
	}
}
