package multiread

import (
	"context"
	"slices"

	"lockstep/client"
)

// Collect returns all items of a listing, and stores which node answered in read.
func Collect[T any](list *client.List[T], read *client.ReadInfo) ([]T, error) {
	all, err := list.Collect()
	*read = list.Read()
	return all, err
}

// LockLister is a [client.Client] or a [client.Cluster].
type LockLister interface {
	ListLocks(ctx context.Context, prefix string, opts ...client.ReadOption) *client.List[client.LockInfo]
}

// Lock returns the lock at a path, or the zero value if it is unused, and which node answered.
func Lock(ctx context.Context, c LockLister, path string, options ...client.ReadOption) (client.LockInfo, client.ReadInfo, error) {
	list := c.ListLocks(ctx, path, append(slices.Clip(options), client.ReadPageSize(1))...)
	for l, err := range list.All() {
		if err != nil || l.Path == path {
			return l, list.Read(), err
		}
		break // the lock itself comes first
	}
	return client.LockInfo{}, list.Read(), nil
}
