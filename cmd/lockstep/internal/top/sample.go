package top

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
)

// maxRowsPerSortOrder is the number of locks and sessions to fetch per sort order, enough to fill a tall terminal.
const maxRowsPerSortOrder = 100

// Sampler collects the cluster statistics shown by `lockstep top`. It is not safe for concurrent use.
type Sampler struct {
	Client *client.Client
	// FetchNodeStatuses fetches the status of all nodes.
	FetchNodeStatuses func(ctx context.Context, c *client.Cluster) []render.NodeStatus
	// Prefix restricts the results to locks under this path.
	Prefix string

	lastStatus        render.ClusterStatus
	lastSampleAt      time.Time
	samplersByCluster map[string]*Sampler
}

// Sample returns the current state and the rates since the previous sample.
func (s *Sampler) Sample(ctx context.Context) (render.TopSample, error) {
	if s.Client.Federated() {
		return s.sampleFederation(ctx)
	}
	return s.sampleCluster(ctx, s.Client.Home())
}

func (s *Sampler) sampleCluster(ctx context.Context, c *client.Cluster) (render.TopSample, error) {
	t := render.TopSample{Cluster: render.NewClusterStatus(s.FetchNodeStatuses(ctx, c)), RequestsPerSecond: map[string]float64{}}
	s.computeRates(&t, time.Now())
	options := []client.ReadOption{inspect.ReadWithoutLeases()} // leases would crowd out the sessions
	if !t.Cluster.HasQuorum {
		options = append(options, client.ReadStale(client.AnyAge)) // stale reads work without a quorum
	}
	if err := s.addTopLocks(ctx, c, &t, options); err != nil && !errors.Is(err, client.ReasonMoved) {
		return t, err
	}
	if err := addTopSessions(ctx, c, &t, options); err != nil {
		return t, err
	}
	access, err := admin.New(c).Access(ctx, options...)
	if err != nil {
		return t, err
	}
	t.Principals = render.NewPrincipalUsageList(access).Principals
	return t, nil
}

// addTopLocks fetches the top locks for every sort order, so that switching the order does not require a
// new sample.
func (s *Sampler) addTopLocks(ctx context.Context, c *client.Cluster, t *render.TopSample, options []client.ReadOption) error {
	for _, order := range []inspect.LockOrder{inspect.LocksByWaiters, inspect.LocksByWait, inspect.LocksByAge} {
		found, err := inspect.New(c).SearchLocks(ctx, inspect.LockSearch{Prefix: s.Prefix, Order: order, Limit: maxRowsPerSortOrder}, options...)
		if err != nil {
			return err
		}
		t.AddLocks(found)
		if !found.ReadInfo.More {
			break
		}
	}
	return nil
}

// addTopSessions fetches the top sessions for every sort order and counts the sessions in jeopardy.
func addTopSessions(ctx context.Context, c *client.Cluster, t *render.TopSample, options []client.ReadOption) error {
	for _, order := range []inspect.SessionOrder{inspect.SessionsByGrants, inspect.SessionsByRequests} {
		found, err := inspect.New(c).SearchSessions(ctx, inspect.SessionSearch{Order: order, Limit: maxRowsPerSortOrder}, options...)
		if err != nil {
			return err
		}
		t.AddSessions(found.Sessions)
		if !found.ReadInfo.More {
			break
		}
	}
	expiring, err := inspect.New(c).SearchSessions(ctx, inspect.SessionSearch{NearExpiry: true}, options...)
	if err != nil {
		return err
	}
	t.SessionsInJeopardy = int(expiring.Total)
	for i := range expiring.Sessions {
		if expiring.Sessions[i].State != client.StateJeopardy { // the search also matches expired and abandoned sessions
			t.SessionsInJeopardy--
		}
	}
	return nil
}

// computeRates computes request and grant rates from the change in node counters since the previous sample.
func (s *Sampler) computeRates(t *render.TopSample, now time.Time) {
	before := map[string]*admin.Status{}
	for _, n := range s.lastStatus.Nodes {
		before[n.Node] = n.Status
	}
	if !s.lastSampleAt.IsZero() {
		t.SamplePeriod = now.Sub(s.lastSampleAt)
	}
	for _, n := range t.Cluster.Nodes {
		old := before[n.Node]
		if n.Status == nil || old == nil || t.SamplePeriod <= 0 || n.Status.Uptime < old.Uptime {
			continue // a sample is missing, or a restart has reset the counters
		}
		t.RequestsPerSecond[n.Node] = float64(n.Status.Requests-old.Requests) / t.SamplePeriod.Seconds()
		if n.Node == t.Cluster.Leader && n.Status.LastToken >= old.LastToken {
			t.GrantsPerSecond = float64(n.Status.LastToken-old.LastToken) / t.SamplePeriod.Seconds()
		}
	}
	s.lastStatus, s.lastSampleAt = t.Cluster, now
}
