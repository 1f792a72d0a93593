package client

import (
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Cluster returns the cluster that has the lease. It is empty without a federation, and while the handle does not know.
func (l *Lease) Cluster() string {
	if cluster := l.cluster.Load(); cluster != nil {
		return string(cluster.origin())
	}
	return ""
}

// askLease sends a request to the cluster of a lease. A secret does not name that cluster, so a handle that does not know it asks all.
func askLease[A any](ctx context.Context, l *Lease, q *query, get func(*lockstepv1.NodeFrame) *A) (*A, error) {
	cluster := l.cluster.Load()
	if cluster != nil {
		answer, err := ask(ctx, cluster.links[0], q, get)
		return answer, cluster.blame(err)
	}
	if !l.client.Federated() {
		answer, err := ask(ctx, l.client.home.links[0], q, get)
		if err == nil {
			l.cluster.Store(l.client.home)
		}
		if !errors.Is(err, ErrLost) || !l.client.Federated() { // the refusal may be the first news of a federation
			return answer, err
		}
	}
	clusters, err := l.client.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	q.first = l.now() // no copy is sent earlier
	answers := make([]*A, len(clusters))
	first, errs := l.client.router.race(ctx, clusters, func(ctx context.Context, i int) (err error) {
		again := leaseQuery(q.op, q.path)
		again.frame.Body = q.frame.GetBody()
		answers[i], err = ask(ctx, clusters[i].links[0], again, get)
		return err
	})
	if first < 0 {
		return nil, slices.MaxFunc(errs, func(a, b error) int { return leaseErrorRank(a) - leaseErrorRank(b) })
	}
	l.cluster.Store(clusters[first])
	return answers[first], nil
}

// leaseErrorRank is highest for the error that says most about a lease. The lease is lost only if every cluster says so.
func leaseErrorRank(err error) int {
	e, _ := errors.AsType[*Error](err)
	switch {
	case errors.Is(err, ReasonMoved):
		return 0
	case errors.Is(err, ErrLost) && !e.leaseEnded:
		return 1
	case errors.Is(err, ErrLost):
		return 2
	case errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrOutcomeUnknown):
		return 3
	case errors.Is(err, ErrUnavailable):
		return 4
	}
	return 5
}
