package admincmd

import (
	"context"
	"maps"
	"slices"
	"unicode"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/multiread"
)

const (
	// maxUsageEntries is the number of principals at which a node truncates admin.Access.Usage. It copies
	// serve.MaxUsageEntries, because the CLI does not link the server.
	maxUsageEntries = 1000
	// maxPerPrincipalSearches is the base limit on per-principal searches. holderBatchSize raises it for
	// clusters with many locks.
	maxPerPrincipalSearches = 20
	// searchCostInLocks is roughly how many locks can be downloaded for the cost of one search.
	searchCostInLocks = 1000
)

func predictPermissionLosses(ctx context.Context, c *client.Cluster, current *admin.Access, next admin.ACL) ([]acledit.PermissionLoss,
	error,
) {
	if !acledit.MayRemovePermissions(current.ACL, next) {
		return nil, nil
	}
	usage, err := untruncatedUsage(ctx, c, current.Usage)
	if err != nil {
		return nil, err
	}
	table, _, err := admin.New(c).Routes(ctx)
	if err != nil {
		return nil, err
	}
	preview := acledit.NewLossPreview(current.ACL, next, usage)
	if table != nil && !table.Active { // an inactive cluster cannot list locks
		return preview.Losses(), nil
	}
	for holders := range slices.Chunk(preview.AffectedPrincipals, holderBatchSize(len(preview.AffectedPrincipals), usage)) {
		for _, prefix := range preview.LostPrefixes(holders...) {
			if table != nil && !slices.ContainsFunc(table.Routes.ForPrefix(prefix), table.OwnsRoute) {
				continue
			}
			if err := addLocksToPreview(ctx, c, preview, prefix, holders); err != nil {
				return nil, err
			}
		}
	}
	if preview.HasWaiters {
		waiters, err := c.ListWaiters(ctx, lockpath.Root).Collect()
		if err != nil {
			return nil, err
		}
		sessions, err := inspect.New(c).FindSessions(ctx, render.CollectSessionIDs(nil, waiters))
		if err != nil {
			return nil, err
		}
		preview.RecordLosses(sessions, nil /* locks */, waiters)
	}
	return preview.Losses(), nil
}

// holderBatchSize chooses between one search per holder and a single unfiltered search. An unfiltered
// search may download every lock, and makes the node rescan the prefix for each page.
func holderBatchSize(holders int, usage []admin.Usage) int {
	locks := 0
	for _, u := range usage {
		locks += int(u.Locks)
	}
	if holders > maxPerPrincipalSearches+locks/searchCostInLocks {
		return holders
	}
	return 1
}

// untruncatedUsage returns the reported usage, or recounts it if the node may have truncated it.
func untruncatedUsage(ctx context.Context, c *client.Cluster, reported []admin.Usage) ([]admin.Usage, error) {
	if len(reported) < maxUsageEntries {
		return reported, nil
	}
	all := map[string]admin.Usage{}
	for s, err := range inspect.New(c).ListSessions(ctx).All() {
		if err != nil {
			return nil, err
		}
		u := all[s.Principal]
		all[s.Principal] = admin.Usage{
			Principal: s.Principal, Sessions: u.Sessions + 1, Locks: u.Locks + s.Grants, Waiters: u.Waiters + s.Waiters,
		}
	}
	return slices.Collect(maps.Values(all)), nil
}

// addLocksToPreview searches under prefix for locks that holders could no longer acquire, and adds them to
// the preview.
func addLocksToPreview(ctx context.Context, c *client.Cluster, preview *acledit.LossPreview, prefix string, holders []string) error {
	search := inspect.LockSearch{Prefix: prefix, Limit: acledit.MaxListedHeldLocks + 1}
	if len(holders) == 1 {
		search.Client = holders[0] // also matches similar names and labels, which the preview filters out
	}
	for preview.NeedsScan(prefix, holders...) {
		found, err := inspect.New(c).SearchLocks(ctx, search)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(found.Locks, func(l client.LockInfo) bool { return l.OmittedHolders > 0 }) {
			if err := multiread.FetchFullHolderLists(ctx, c, found.Locks); err != nil {
				return err
			}
			found.Sessions, err = inspect.New(c).FindSessions(ctx, render.CollectSessionIDs(found.Locks, nil))
			if err != nil {
				return err
			}
		}
		preview.RecordLosses(found.Sessions, found.Locks, nil /* waiters */)
		if !found.ReadInfo.More {
			break
		}
		last := found.Locks[len(found.Locks)-1].Path
		search.AfterPath, search.Limit = last, 4*len(found.Locks)
		for ancestor := range lockpath.Ancestors(last) {
			if end := ancestor + "/" + string(unicode.MaxRune); lockpath.Validate(end) == nil && !preview.NeedsScan(ancestor, holders...) {
				search.AfterPath = max(search.AfterPath, end) // skip the rest of this subtree
			}
		}
	}
	return nil
}
