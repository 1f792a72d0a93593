package admin

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// This file contains the low-level routing operations that package federation orchestrates. Each
// request goes to the client's home cluster. They return the same errors as SetRules, plus
// [client.ErrInvalid] with [client.ReasonRouteConflict].

//lockstep:copy tableOf(*lockstepv1.RouteTable) *routes.Table
//lockstep:copy wireTable(*routes.Table) *lockstepv1.RouteTable
//lockstep:copy wireRange(*routes.Range) *lockstepv1.Range
//lockstep:copy drainOf(*lockstepv1.ActiveDrain) Drain Writable=-
//lockstep:copy rangeState(*lockstepv1.RangeState) RangeState Locks=-

// Drain describes a range that is not accepting new requests because it is about to move. DrainNumber is 0
// if no range is draining.
type Drain struct {
	Range         routes.Range `json:"range"`
	TargetCluster string       `json:"target_cluster"`
	DrainNumber   uint64       `json:"drain_number,string"`
	// Writable allows writes to the range during the drain. Once [Client.Drain] is called with Writable
	// set to false, the range is read-only until the drain ends.
	Writable bool `json:"-"`
}

// CopiedValue is an opaque value, rate limiter or run record being copied between clusters. A
// CopiedValue with only Key set deletes the record.
type CopiedValue struct {
	Key   RecordKey
	proto *lockstepv1.CopiedValue
}

// RecordKey identifies a CopiedValue. For a lock value, only Path is set.
type RecordKey struct {
	Kind int32
	Path string
	ID   string
}

func copiedValueFromProto(m *lockstepv1.CopiedValue) CopiedValue {
	return CopiedValue{Key: RecordKey{Kind: int32(m.GetKind()), Path: m.GetPath(), ID: m.GetId()}, proto: m}
}

func copiedValueToProto(v *CopiedValue) *lockstepv1.CopiedValue {
	if v.proto != nil {
		return v.proto
	}
	return &lockstepv1.CopiedValue{Kind: lockstepv1.RecordKind(v.Key.Kind), Path: v.Key.Path, Id: v.Key.ID}
}

// RangeState summarizes a cluster's data in a range, whether or not the cluster serves that range.
type RangeState struct {
	// Served is true if the cluster serves any part of the range, or is inactive and cannot tell.
	Served bool `json:"-"`
	// DrainNumber identifies the drain in progress, or is 0 if there is none.
	DrainNumber uint64 `json:"-"`
	// BusyLocks is the number of locks with a holder or lock delay. Locks lists the first 16, with up to 16
	// holders each.
	BusyLocks uint64            `json:"busy_locks"`
	Locks     []client.LockInfo `json:"locks,omitempty"`
	// Values, ValueBytes and Digest are the number, total size and checksum of the range's values.
	Values     uint64 `json:"values"`
	ValueBytes uint64 `json:"value_bytes"`
	Digest     uint64 `json:"-"`
	// FreeLocks and FreeValueBytes are the number of additional locks and bytes of values that the cluster can store.
	FreeLocks      uint64 `json:"-"`
	FreeValueBytes uint64 `json:"-"`
	// Limiters and Runs are the number of rate limiters and run records. Run records are included in Digest.
	Limiters     uint64 `json:"limiters,omitempty"`
	Runs         uint64 `json:"runs,omitempty"`
	FreeLimiters uint64 `json:"-"`
	FreeRuns     uint64 `json:"-"`
	// CopyRequests lets AcceptRange detect CopyValues calls made after Digest was read.
	CopyRequests uint64 `json:"-"`
	// RestoredAtMs is the restore time of the whole cluster in Unix milliseconds, or 0. See [Client.RaiseRestoreTime].
	RestoredAtMs uint64 `json:"-"`
	// Page is a batch of records that fits in one CopyValues call. More is true if more records follow.
	Page []CopiedValue `json:"-"`
	More bool          `json:"-"`
}

// RecordCount returns the number of records that moving the range would copy.
func (s RangeState) RecordCount() uint64 { return s.Values + s.Limiters + s.Runs }

// Routes returns the cluster's routing table, or nil if it is not in a federation. For operators, it
// also returns the drain in progress.
func (a *Client) Routes(ctx context.Context, opts ...client.ReadOption) (*routes.Table, Drain, error) {
	const op = "get routes"
	f, err := a.backend.Read(ctx, op, "", opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetRoutes{GetRoutes: &lockstepv1.GetRoutes{Consistency: p.Consistency}}}
	})
	m, err := expectResponse(op, f.GetRoutes(), err)
	if m.GetTable() == nil {
		return nil, Drain{}, err
	}
	table := tableOf(m.GetTable())
	if err := table.Validate(); err != nil {
		return nil, Drain{}, &client.Error{Op: op, Err: client.ErrInvalid, Reason: client.ReasonIncompatibleVersion, Cause: err}
	}
	return table, drainOf(m.GetActiveDrain()), nil
}

// RangeState scans a range and returns a summary. It does not populate Page.
func (a *Client) RangeState(ctx context.Context, r routes.Range) (RangeState, error) {
	return a.fetchRangeState(ctx, &lockstepv1.GetRange{Range: wireRange(&r)})
}

// RangeValues returns a page of records starting after the given key. Only Served, DrainNumber, Page and
// More are populated.
func (a *Client) RangeValues(ctx context.Context, r routes.Range, after RecordKey) (RangeState, error) {
	return a.fetchRangeState(ctx, &lockstepv1.GetRange{
		Range: wireRange(&r), ListRecords: true, AfterPath: after.Path, AfterKind: lockstepv1.RecordKind(after.Kind), AfterId: after.ID,
	})
}

func (a *Client) fetchRangeState(ctx context.Context, request *lockstepv1.GetRange) (RangeState, error) {
	const op = "get range"
	f, err := a.backend.Send(ctx, op, false /* changes */, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetRange{GetRange: request}})
	m, err := expectResponse(op, f.GetRangeState(), err)
	state := rangeState(m)
	for _, l := range m.GetLocks() {
		state.Locks = append(state.Locks, a.backend.LockInfo(l))
	}
	return state, err
}

// InitRoutes creates a federation with this standalone cluster as its only member and the owner of all paths.
func (a *Client) InitRoutes(ctx context.Context, federation string) error {
	return a.sendRouteChange(ctx, "init routes", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.InitRoutes{Header: h, Federation: federation}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_InitRoutes{InitRoutes: m}}
	})
}

// ClusterUpdate holds the arguments to [Client.SetClusters].
type ClusterUpdate struct {
	Federation string
	Clusters   routes.Clusters
	// ExpectedClusters, if not empty, must match the table's current cluster list.
	ExpectedClusters routes.Clusters
	// AboveToken is a lower bound for all fencing tokens that the cluster issues from now on.
	AboveToken uint64
}

// SetClusters merges cluster entries into the routing table. If an entry shows that this cluster has
// been replaced, the cluster deactivates itself.
func (a *Client) SetClusters(ctx context.Context, u ClusterUpdate) error {
	return a.sendRouteChange(ctx, "set clusters", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.SetClusters{
			Header: h, Federation: u.Federation, AboveToken: u.AboveToken,
			Clusters:         wireTable(&routes.Table{Clusters: u.Clusters}).GetClusters(),
			ExpectedClusters: wireTable(&routes.Table{Clusters: u.ExpectedClusters}).GetClusters(),
		}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetClusters{SetClusters: m}}
	})
}

// ActivationAssertions are statements by the operator that the cluster cannot verify. An incorrect assertion can
// cause two clients to hold the same lock.
type ActivationAssertions struct {
	// OldClusterStopped asserts that the old cluster's nodes and lock holders have permanently stopped.
	OldClusterStopped bool
	// NewFederation asserts that no cluster in the federation has ever been active.
	NewFederation bool
}

// ActivateCluster activates the cluster named in table. The table must be merged from every cluster's
// table, or two clusters could end up serving the same path.
func (a *Client) ActivateCluster(ctx context.Context, table *routes.Table, asserted ActivationAssertions) error {
	return a.sendRouteChange(ctx, "activate", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.ActivateCluster{
			Header: h, Table: wireTable(table), OldClusterStopped: asserted.OldClusterStopped, NewFederation: asserted.NewFederation,
		}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ActivateCluster{ActivateCluster: m}}
	})
}

// SetRoutes merges routes into the table of an active cluster.
func (a *Client) SetRoutes(ctx context.Context, table *routes.Table) error {
	return a.sendRouteChange(ctx, "set routes", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.SetRoutes{Header: h, Table: wireTable(table)}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRoutes{SetRoutes: m}}
	})
}

// SpreadNamespace divides a namespace into slots.
func (a *Client) SpreadNamespace(ctx context.Context, namespace string) error {
	return a.sendRouteChange(ctx, "spread", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_SpreadNamespace{SpreadNamespace: &lockstepv1.SpreadNamespace{Header: h, Path: namespace}},
		}
	})
}

// Drain starts a drain if d.DrainNumber is 0, and otherwise renews it. The drain expires after ttl,
// which is at most one minute. Drain returns the drain's number.
func (a *Client) Drain(ctx context.Context, d Drain, ttl time.Duration) (uint64, error) {
	const op = "drain"
	f, err := a.backend.Write(ctx, op, "", true /* withdraw */, func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.Drain{
			Header: h, Range: wireRange(&d.Range), TargetCluster: d.TargetCluster, DrainNumber: d.DrainNumber,
			TimeoutNs: int64(ttl), Writable: d.Writable,
		}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Drain{Drain: m}}
	})
	m, err := expectResponse(op, f.GetDrained(), err)
	return m.GetDrainNumber(), err
}

// CopyValues writes up to 256 records, sorted by key, to a range that the cluster does not serve. The
// fencingNumber acts as a fencing token: the request is rejected if the cluster has already seen a
// higher one for any of the paths.
func (a *Client) CopyValues(ctx context.Context, r routes.Range, fencingNumber uint64, values []CopiedValue) error {
	return a.sendRouteChange(ctx, "copy values", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.CopyValues{Header: h, Range: wireRange(&r), FencingNumber: fencingNumber}
		for i := range values {
			m.Values = append(m.Values, copiedValueToProto(&values[i]))
		}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_CopyValues{CopyValues: m}}
	})
}

// RaiseRestoreTime raises the restore time of a move's target to the source's [RangeState.RestoredAtMs], so that
// scheduled jobs whose records the source lost cannot run again on the target. Call it before TransferRange.
func (a *Client) RaiseRestoreTime(ctx context.Context, restoredAtMs uint64) error {
	return a.sendRouteChange(ctx, "raise restore time", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.RaiseRestoreTime{Header: h, RestoredAtMs: restoredAtMs}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_RaiseRestoreTime{RaiseRestoreTime: m}}
	})
}

// TransferRange hands a drained range over to its target. It fails unless the range is idle and its
// values match digest.
func (a *Client) TransferRange(ctx context.Context, d Drain, digest uint64) error {
	return a.sendRouteChange(ctx, "transfer range", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.TransferRange{Header: h, DrainNumber: d.DrainNumber, Digest: digest}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_TransferRange{TransferRange: m}}
	})
}

// AcceptRange completes a handoff, so that the target starts serving the range. state is the target's current
// RangeState. Its digest must match the route's, unless allowLoss is set because no intact copy remains.
func (a *Client) AcceptRange(ctx context.Context, r routes.Route, state RangeState, allowLoss bool) error {
	return a.sendRouteChange(ctx, "accept range", func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m := &lockstepv1.AcceptRange{
			Header: h, Range: wireRange(&r.Range), RouteVersion: r.Version, Digest: state.Digest,
			CopyRequests: state.CopyRequests, AllowLoss: allowLoss,
		}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_AcceptRange{AcceptRange: m}}
	})
}

func (a *Client) sendRouteChange(ctx context.Context, op string, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame) error {
	f, err := a.backend.Write(ctx, op, "", true /* withdraw */, build)
	_, err = expectResponse(op, f.GetDone(), err)
	return err
}
