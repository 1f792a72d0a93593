package raftwire

import "github.com/hashicorp/raft"

// standIn lets this node lead for a moment although it has no vote (rule U14).
//
// Suppose the leader of four voters takes away a node's vote and fails when only that node has the change.
// The two others need the node's vote, which it denies them because its log is longer. The node must
// therefore win the election itself. It steps down as soon as the change is committed (Ongaro, Consensus:
// Bridging Theory and Practice, section 4.2.2).
//
// A removed node may never hear that its removal was committed. It therefore first asks the voters whether
// they would elect it, which they deny while they have a leader or a longer log.
func (r *Raft) standIn(asked raft.RequestPreVoteRequest) {
	own := position{r.LastIndex(), r.LastTerm()}
	if _, leader := r.raft.LeaderWithID(); leader != "" || r.Agreed() || !(position{asked.LastLogIndex, asked.LastLogTerm}).before(own) {
		return
	}
	voters := r.Voters()
	granted := make(chan bool, len(voters))
	for _, v := range voters {
		if v.Node == r.cfg.Node {
			return // Raft itself starts elections
		}
	}
	for _, v := range voters {
		go func() {
			var reply raft.RequestPreVoteResponse
			err := r.transport.RequestPreVote(raft.ServerID(v.Node), "", &raft.RequestPreVoteRequest{
				RPCHeader: header([]byte(r.cfg.Node)), Term: r.Term() + 1, LastLogIndex: own.index, LastLogTerm: own.term,
			}, &reply)
			granted <- err == nil && reply.Granted
		}()
	}
	// A node that is down answers late. Meanwhile, the change may have been committed.
	votes, responses := 0, 0
	for ; responses < len(voters) && votes <= len(voters)/2; responses++ {
		if <-granted {
			votes++
		}
	}
	if _, leader := r.raft.LeaderWithID(); votes <= len(voters)/2 || leader != "" || r.Agreed() {
		return
	}
	r.deps.Logger.Warn("this node lost its vote in a change that is not committed, and leads until it is")
	if err := r.Campaign(); err != nil {
		r.deps.Logger.Info("the election did not start; the next request for a vote will start one", "reason", err)
	}
}
