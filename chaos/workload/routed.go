package workload

import (
	"context"
	"slices"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// sessionID identifies a session across clusters.
type sessionID struct {
	cluster string
	id      client.SessionID
}

func idOf(s *client.Session) sessionID {
	return sessionID{clientapi.Of(s).Credential().Cluster, s.ID()}
}

// sessionFor is like session, but in a federation it returns a session in the cluster that owns path and closes any session in another
// cluster. It sometimes skips the lookup to exercise misrouted requests.
func (s *slot) sessionFor(ctx context.Context, worker, path string) *client.Session {
	if s.p.cfg.Plan.Settings.Federated() && s.p.draw(4) > 0 {
		owner, err := s.p.client.For(ctx, path)
		if err != nil || !s.take(ctx) {
			return nil
		}
		s.at = owner
		if live := s.live(); live != nil && clientapi.Of(live).Credential().Cluster != owner.Name() {
			s.vacate(ctx, worker)
		}
		s.free()
	}
	session := s.session(ctx, worker)
	if ctx.Err() != nil {
		return nil // the process is stopping, so a request would time out before its recorded wait limit
	}
	return session
}

// throughClient acquires with client.Client.Acquire.
func (w *worker) throughClient(ctx context.Context, v lockRequest) bool {
	bounded, cancel := w.within(ctx, v.Timeout)
	defer cancel()
	call := v.call(w.name, placeholderOwner+w.deps.NextOp())
	op := w.call(call)
	g, err := w.client.Acquire(bounded, v.Path, slices.Concat(v.options, v.acquireOptions())...)
	if err != nil {
		w.failed(op, call.Operation, err)
		return false
	}
	w.last = w.granted(op, v, g)
	// Release a lost grant immediately, even during another call, so that the release is recorded within
	// the stop margin.
	h, released := w.last, make(chan struct{})
	helper := &worker{process: w.process, name: w.name + ".1"}
	stop := context.AfterFunc(g.Context(), func() {
		defer close(released)
		helper.release(ctx, h, 0 /* timeout */)
	})
	w.hold(ctx, v, h)
	if stop() {
		w.release(ctx, h, 0 /* timeout */)
	} else {
		<-released
	}
	return true
}
