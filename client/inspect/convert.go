package inspect

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/logpos"
)

// The message conversion functions are generated from these directives. See tools/generate.
//
//lockstep:copy grantInfo(*lockstepv1.Grant) client.GrantInfo
//lockstep:copy waiterInfo(*lockstepv1.Waiter) client.WaiterInfo Cluster=-
//lockstep:copy sessionInfo(*lockstepv1.SessionInfo) SessionInfo Cluster=-
//lockstep:copy explanation(*lockstepv1.Explanation) *Explanation Lock=- Sessions=- ReadInfo=-
//lockstep:copy explained(*lockstepv1.ExplainedWaiter) ExplainedWaiter WaiterInfo=Waiter
//lockstep:copy blockingLock(*lockstepv1.BlockingLock) BlockingLock Cluster=-

func positionFromProto(p *lockstepv1.Position) client.Position {
	return client.Position(logpos.NewPosition(p.GetIndex(), p.GetOrdinal()))
}

func convertAll[M, T any](messages []M, convert func(M) T) (all []T) {
	for _, m := range messages {
		all = append(all, convert(m))
	}
	return all
}

// setCluster recursively tags a tree with the cluster it came from.
func (l *BlockingLock) setCluster(from *client.Cluster) {
	api := clientapi.Of(from)
	l.Cluster = api.FederatedClusterName()
	for i := range l.Holders {
		api.SetGrantOrigin(&l.Holders[i])
	}
	for i := range l.Requests {
		r := &l.Requests[i]
		api.SetWaiterOrigin(&r.Waiter)
		for j := range r.HeldLocks {
			r.HeldLocks[j].setCluster(from)
		}
	}
}
