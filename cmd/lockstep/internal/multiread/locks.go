package multiread

import (
	"context"
	"slices"

	"lockstep/client"
)

// CollectWithReadInfo returns all items in a listing and stores the read metadata in read.
func CollectWithReadInfo[T any](list *client.List[T], read *client.ReadInfo) ([]T, error) {
	all, err := list.Collect()
	*read = list.ReadInfo()
	return all, err
}

// LockLister lists locks. It is implemented by [client.Client] and [client.Cluster].
type LockLister interface {
	ListLocks(ctx context.Context, prefix string, opts ...client.ReadOption) *client.List[client.LockInfo]
}

// CheckPrefixListable checks that a prefix can be listed, and returns the read metadata.
func CheckPrefixListable(ctx context.Context, c LockLister, prefix string, options ...client.ReadOption) (client.ReadInfo, error) {
	list := c.ListLocks(ctx, prefix, append(slices.Clip(options), client.ReadPageSize(1))...)
	for _, err := range list.All() {
		return list.ReadInfo(), err
	}
	return list.ReadInfo(), nil
}
