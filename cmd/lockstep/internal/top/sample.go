package top

import (
	"context"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/render"
)

// maxRead bounds the locks, the waiters and the sessions that are read for one sample.
const maxRead = 5000

// Sampler takes samples of a cluster. It must not be used concurrently.
type Sampler struct {
	Client *client.Client
	// Nodes asks all nodes for their status.
	Nodes func(ctx context.Context, c *client.Client) []render.Node
	// Prefix selects the locks.
	Prefix string

	last     render.Cluster
	lastTime time.Time
}

// Sample returns the state now, and the rates since the last sample.
func (s *Sampler) Sample(ctx context.Context) (render.Top, error) {
	t := render.Top{Cluster: render.NewCluster(s.Nodes(ctx, s.Client)), Requests: map[string]float64{}}
	s.rates(&t, time.Now())
	options := []client.ReadOption{client.ReadPageSize(maxRead)}
	if !t.Cluster.Quorum {
		options = append(options, client.ReadStale(client.AnyAge)) // one node can answer this alone
	}
	locks, more, err := first(s.Client.ListLocks(ctx, s.Prefix, options...))
	if err != nil {
		return t, err
	}
	var waiters []client.WaiterInfo
	var moreWaiters bool
	if slices.ContainsFunc(locks, func(l client.LockInfo) bool { return l.Waiters > 0 }) {
		// Otherwise the node would look for waiters at each of maybe a million locks.
		waiters, moreWaiters, err = first(s.Client.ListWaiters(ctx, s.Prefix, options...))
		if err != nil {
			return t, err
		}
	}
	list := s.Client.ListSessions(ctx, append(options, client.ReadWithoutLeases())...) // they would crowd out the sessions
	sessions, moreSessions, err := first(list)
	if err != nil {
		return t, err
	}
	others, err := s.Client.FindSessions(ctx, unlisted(render.Involved(locks, waiters), sessions), options...)
	if err != nil {
		return t, err
	}
	access, err := admin.New(s.Client).Access(ctx, options...)
	if err != nil {
		return t, err
	}
	t.Principals = render.NewUsage(access).Principals
	var now client.LogTime
	if len(locks) > 0 {
		now = locks[0].Now
	}
	t.Partial, t.Read = more || moreWaiters || moreSessions, list.Read()
	t.SetLocks(locks, waiters, append(sessions, others...), now)
	return t, nil
}

// unlisted returns the IDs that are missing from a listing of sessions, at most maxRead.
func unlisted(ids []client.SessionID, sessions []client.SessionInfo) []client.SessionID {
	listed := make(map[client.SessionID]bool, len(sessions))
	for i := range sessions {
		listed[sessions[i].Session] = true
	}
	ids = slices.DeleteFunc(ids, func(id client.SessionID) bool { return listed[id] })
	return ids[max(0, len(ids)-maxRead):] // waiters come last, and matter most
}

// first returns the items of a listing, at most maxRead, and whether there are more.
func first[T any](list *client.List[T]) (items []T, more bool, err error) {
	for item, err := range list.All() {
		if err != nil {
			return nil, false, err
		}
		items = append(items, item)
		if len(items) == maxRead {
			return items, list.Read().More, nil
		}
	}
	return items, false, nil
}

// rates compares the counters of the nodes with those of the last sample.
func (s *Sampler) rates(t *render.Top, now time.Time) {
	before := map[string]*admin.Status{}
	for _, n := range s.last.Nodes {
		before[n.Node] = n.Status
	}
	if !s.lastTime.IsZero() {
		t.Period = now.Sub(s.lastTime)
	}
	for _, n := range t.Cluster.Nodes {
		old := before[n.Node]
		if n.Status == nil || old == nil || t.Period <= 0 || n.Status.Uptime < old.Uptime {
			continue // unknown, or the node has been restarted
		}
		t.Requests[n.Node] = float64(n.Status.Requests-old.Requests) / t.Period.Seconds()
		if n.Node == t.Cluster.Leader && n.Status.LastToken >= old.LastToken {
			t.Grants = float64(n.Status.LastToken-old.LastToken) / t.Period.Seconds()
		}
	}
	s.last, s.lastTime = t.Cluster, now
}
