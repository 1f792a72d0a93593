package admin

import (
	"context"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// Usage reports a principal's resource usage, including resources that have outlived its sessions.
type Usage struct {
	Principal string `json:"principal"`
	Sessions  uint32 `json:"sessions"`
	Leases    uint32 `json:"leases,omitempty"`
	// Locks is the number of held, requested and orphaned locks charged to the principal's quota.
	Locks   uint32 `json:"locks"`
	Waiters uint32 `json:"waiters"`
	// OrphanedLocks is the number of persistent locks and lock delays that have outlived their sessions.
	OrphanedLocks uint32 `json:"orphaned_locks"`
	Values        uint32 `json:"values"`
	ValueBytes    uint64 `json:"value_bytes"`
	Rules         uint32 `json:"rules"`
	// Limiters and Runs are the number of rate limiters and run records created by the principal.
	Limiters uint32 `json:"limiters,omitempty"`
	Runs     uint32 `json:"runs,omitempty"`
	// MemoryBytes is the number of bytes used by locks, queued requests and unread responses.
	MemoryBytes uint64 `json:"memory_bytes"`
	// RequestsPerSecond is the recent request rate per second, as measured by the leader.
	RequestsPerSecond float64 `json:"requests_per_second"`
	// BusiestAddress is the client address that sent most of those requests, if any.
	BusiestAddress string `json:"busiest_address,omitempty"`
}

// OrphanedResource is a lock, lock delay, value, set of rules or rate limiter that outlives the
// session that created it.
type OrphanedResource struct {
	Path string     `json:"path"`
	Kind OrphanKind `json:"kind"`
	// Token identifies the persistent grant, or the grant that caused the lock delay.
	Token client.Token `json:"token,omitempty"`
	// KeyHash and PeriodMs identify a rate limiter among those with the same path. KeyHash is empty if the
	// limiter has no key.
	KeyHash  string `json:"key_hash,omitempty"`
	PeriodMs uint64 `json:"period_ms,omitempty"`
	// Principal is the principal that the resource is charged to.
	Principal string `json:"principal"`
}

// OrphanKind identifies the type of an [OrphanedResource].
type OrphanKind uint8

const (
	// OrphanedLock is a persistent lock whose session has ended.
	OrphanedLock OrphanKind = 1
	// OrphanedLockDelay is a lock delay.
	OrphanedLockDelay OrphanKind = 2
	// OrphanedValue is the value of a lock.
	OrphanedValue OrphanKind = 3
	// OrphanedRules is a set of namespace or lock rules.
	OrphanedRules OrphanKind = 4
	// OrphanedLimiter is a rate limiter that has not refilled yet. Listing it requires
	// [PermissionAdmin] on its path.
	OrphanedLimiter OrphanKind = 5
)

var orphanKindNames = []string{
	OrphanedLock: "lock", OrphanedLockDelay: "lock delay", OrphanedValue: "value", OrphanedRules: "rules", OrphanedLimiter: "rate limiter",
}

// String returns the name of the kind.
func (k OrphanKind) String() string {
	if k == 0 || int(k) >= len(orphanKindNames) {
		return fmt.Sprintf("unknown(%d)", uint8(k))
	}
	return orphanKindNames[k]
}

// MarshalText implements encoding.TextMarshaler.
func (k OrphanKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// ListOrphans lists the orphans at or below prefix. If principal is not empty, only that
// principal's orphans are included. The ReadInfo describes the last page. It returns the same errors
// as [client.Client.ListLocks].
func (a *Client) ListOrphans(
	ctx context.Context, prefix, principal string, opts ...client.ReadOption,
) ([]OrphanedResource, client.ReadInfo, error) {
	const op = "list orphans"
	if err := a.backend.CheckString(op, "the principal", principal); err != nil {
		return nil, client.ReadInfo{}, err
	}
	owner, err := a.backend.OwningCluster(ctx, prefix)
	if err != nil {
		return nil, client.ReadInfo{}, err
	}
	a = New(owner)
	var all []OrphanedResource
	var last *lockstepv1.OrphanedResource
	for {
		f, err := a.backend.Read(ctx, op, prefix, opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
			m := &lockstepv1.ListOrphans{Prefix: prefix, Principal: principal, Consistency: p.Consistency, Limit: p.PageSize, AfterOrphan: last}
			return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListOrphans{ListOrphans: m}}
		})
		page, err := expectResponse(op, f.GetOrphanList(), err)
		if err != nil {
			return nil, client.ReadInfo{}, err
		}
		for _, orphan := range page.GetOrphans() {
			all = append(all, orphanedResource(orphan))
			last = orphan
		}
		if !page.GetMore() || len(page.GetOrphans()) == 0 {
			return all, a.backend.ReadInfo(page.GetReadInfo()), nil
		}
	}
}

// FreeOrphan removes an orphan by releasing the persistent lock, clearing the value, removing the rules or
// resetting the rate limiter. It has no effect on lock delays, which expire automatically. It returns the
// same errors as Revoke, SetValue and SetRules.
func (a *Client) FreeOrphan(ctx context.Context, orphan OrphanedResource) error {
	switch orphan.Kind {
	case OrphanedLock:
		_, err := a.Revoke(ctx, orphan.Path, orphan.Token)
		return err
	case OrphanedValue:
		return a.backend.ClearValue(ctx, orphan.Path)
	case OrphanedRules:
		return a.SetRules(ctx, orphan.Path, RuleRemoveAll())
	case OrphanedLimiter:
		return a.resetLimiter(ctx, orphan)
	case OrphanedLockDelay:
	}
	return nil
}

func (a *Client) resetLimiter(ctx context.Context, orphan OrphanedResource) error {
	const op = "reset rate limit"
	if err := a.backend.CheckString(op, "the path and the key hash", orphan.Path+orphan.KeyHash); err != nil {
		return err
	}
	m := &lockstepv1.ResetLimiter{Path: orphan.Path, KeyHash: orphan.KeyHash, PeriodMs: orphan.PeriodMs, RequestId: a.backend.NewNonce()}
	_, err := a.backend.SendRouted(ctx, op, orphan.Path,
		&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ResetLimiter{ResetLimiter: m}})
	return err
}
