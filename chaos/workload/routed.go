package workload

import (
	"context"
	"slices"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

type clusterSessionID struct {
	cluster string
	id      client.SessionID
}

func clusterSessionIDOf(s *client.Session) clusterSessionID {
	return clusterSessionID{clientapi.Of(s).Credential().Cluster, s.ID()}
}

// sessionForPath is like ensureSession, but in a federation it returns a session in the cluster that
// owns path and closes any session in another cluster. It sometimes skips the lookup to exercise
// misrouted requests.
func (s *workerSession) sessionForPath(ctx context.Context, worker, path string) *client.Session {
	if s.process.cfg.Plan.Settings.Federated() && s.process.randIntN(4) > 0 {
		owner, err := s.process.client.ClusterFor(ctx, path)
		if err != nil || !s.lockLifecycle(ctx) {
			return nil
		}
		s.nextSessionCluster = owner
		if live := s.liveSession(); live != nil && clientapi.Of(live).Credential().Cluster != owner.Name() {
			s.endSessionLocked(ctx, worker)
		}
		s.unlockLifecycle()
	}
	session := s.ensureSession(ctx, worker)
	if ctx.Err() != nil {
		return nil // the process is stopping, so a request would time out before its recorded wait limit
	}
	return session
}

// acquireViaClient acquires with client.Client.Acquire.
func (w *worker) acquireViaClient(ctx context.Context, req acquireRequest) bool {
	timeoutCtx, cancel := w.withTimeout(ctx, req.Timeout)
	defer cancel()
	call := req.toHistoryCall(w.name, placeholderOwnerBase+w.deps.NextOpID())
	op := w.recordCall(call)
	g, err := w.client.Acquire(timeoutCtx, req.Path, slices.Concat(req.lockOptions, req.acquireOptions())...)
	if err != nil {
		w.recordError(op, call.Operation, err)
		return false
	}
	w.lastGrant = w.recordAndTrackGrant(op, req, g)
	tracked := w.lastGrant
	w.holdAndWrite(ctx, req, tracked)
	if req.IgnoreCancelFor > 0 && !g.Held() {
		w.sleepUnlessHealed(ctx, req.IgnoreCancelFor)
	}
	w.releaseGrant(ctx, tracked, 0 /* timeout */)
	return true
}
