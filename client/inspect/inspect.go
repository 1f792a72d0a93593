package inspect

import (
	"context"
	"fmt"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// Client sends diagnostic reads. It is safe for concurrent use, cheap to create, and does not need
// to be closed.
//
// In a federation, lock queries are routed to the owning clusters, and session queries are sent to the
// home cluster.
type Client struct{ target client.Target }

// New returns a Client that uses the connections of c. If c is a [client.Cluster], all reads go to
// that cluster.
func New(c client.Target) *Client { return &Client{c} }

type clusterResponse[R clientapi.ReadResponse] struct {
	cluster  *client.Cluster
	response R
}

// readAcrossClusters reads from every cluster that owns paths under prefix, and returns responses
// that include each path exactly once. It calls fetch for each cluster. isOnly is true if only one
// cluster is involved.
func readAcrossClusters[R clientapi.ReadResponse](
	ctx context.Context, t client.Target, op, prefix string, opts []client.ReadOption,
	fetch func(ctx context.Context, from *client.Cluster, isOnly bool) (R, error),
) (responses []clusterResponse[R], read client.ReadInfo, err error) {
	fetchAny := func(ctx context.Context, from *client.Cluster, isOnly bool) (clientapi.ReadResponse, error) {
		return fetch(ctx, from, isOnly)
	}
	read, err = clientapi.Of(t).ReadAcrossClusters(ctx, op, prefix, opts, fetchAny, func(from *client.Cluster, r clientapi.ReadResponse) {
		responses = append(responses, clusterResponse[R]{from, r.(R)})
	})
	return responses, read, err
}

// expectResponse returns a response body, or an error if the request failed or the response has another type.
func expectResponse[T any](op string, body *T, err error) (*T, error) {
	if err == nil && body == nil {
		err = &client.Error{
			Op: op, Err: client.ErrInvalid, Reason: client.ReasonIncompatibleVersion, Detail: fmt.Sprintf("the response is not a %T", body),
		}
	}
	return body, err
}

func newInvalidError(op, format string, args ...any) error {
	return &client.Error{Op: op, Err: client.ErrInvalid, Detail: fmt.Sprintf(format, args...)}
}
