package serve

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// Routes returns the current routing table, or nil if the cluster is not federated.
func (s *Server) Routes() *routes.Table { return s.routes.Load() }

// federationName returns the name of the cluster's federation, or "".
func (s *Server) federationName() string {
	if table := s.Routes(); table != nil {
		return table.Federation
	}
	return s.identity.Federation
}

// rejectionFrame builds a redacted rejection. For a redirect, it adds the target cluster's addresses.
func (c *Caller) rejectionFrame(rejected *engine.Rejected) *lockstepv1.NodeFrame {
	frame := protoconv.Response(c.redactRejection(rejected))
	table := c.server.Routes()
	frame.GetRejection().Federated = table != nil
	if rejected.Reason == engine.ReasonMoved && table != nil {
		owner, _ := table.Clusters.Find(rejected.Cluster)
		frame.GetRejection().Addresses = owner.Addresses
		frame.GetRejection().Detail += " (" + strings.Join(owner.Addresses, ", ") + ")"
	}
	return frame
}

// checkNotRemovedCluster restricts a cluster that has left its federation to the requests needed for redirects.
// The cluster no longer receives revocations, so it cannot trust any credential.
func (req *request) checkNotRemovedCluster() *engine.Rejected {
	if !req.server.Routes().IsClusterRemoved() {
		return nil
	}
	switch req.frame.BodyName() {
	case "get_routes", "get_status", "get_cluster", "list_members", "share_script", "await_lease",
		"bind_session", "get_session", "send_heartbeats":
		return nil
	case "list_history", "list_rules": // they have a path, but are not routed
	default:
		if req.command != nil || req.readPath != "" { // the engine redirects or rejects it
			return nil
		}
	}
	return &engine.Rejected{Reason: engine.ReasonRouteConflict, Detail: engine.ClusterRemovedDetail}
}

// checkReadPathServed rejects reads of paths that this cluster does not serve. Rules and history can be
// read on any cluster.
func (req *request) checkReadPathServed() *engine.Rejected {
	if req.readView == nil || req.readPath == "" || req.frame.GetListRules() != nil {
		return nil
	}
	return req.readView.CheckReadRoute(req.readPath)
}

func getRoutes(req *request) {
	out := &lockstepv1.Routes{Table: protoconv.RouteTable(req.readView.Routes())}
	if d := req.readView.ActiveDrain(); d.DrainNumber != 0 {
		out.ActiveDrain = protoconv.Draining(&d)
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Routes{Routes: out}})
}

func checkGetRouteRange(f *lockstepv1.ClientFrame) error {
	m := f.GetGetRange()
	return cmp.Or(
		protoconv.FromRange(m.GetRange()).Validate(), checkPageCursor(m.GetAfterPath()),
		checkTextField("record ID", m.GetAfterId(), 1+engine.MaxRunIDBytes),
	)
}

func getRouteRange(req *request) {
	m, view := req.frame.GetGetRange(), req.server.replica.View()
	r, table := protoconv.FromRange(m.GetRange()), view.Routes()
	if table == nil {
		req.reject(&engine.Rejected{
			Reason: engine.ReasonRouteConflict, Detail: "this cluster is not in a federation; run `lockstep routes init` first",
		})
		return
	}
	var out *lockstepv1.RangeState
	if m.GetListRecords() {
		out = listRouteRangeValues(view, r, protoconv.RangeCursor(m))
	} else {
		summary := view.SummarizeRange(r)
		out = protoconv.RangeSummary(&summary)
		for i := range summary.Locks {
			out.Locks = append(out.Locks, protoconv.Lock(&summary.Locks[i], max(view.Time(), req.leadership.Now()), view.Unfiltered().IsLease))
		}
	}
	out.Served = !table.Active || slices.ContainsFunc(table.Routes.ClipToRange(r), table.OwnsRoute)
	out.DrainNumber = uint64(view.ActiveDrain().DrainNumber)
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_RangeState{RangeState: out}})
}

func listRouteRangeValues(view *engine.View, r routes.Range, after engine.RecordKey) *lockstepv1.RangeState {
	out, page := new(lockstepv1.RangeState), newPageBudget(engine.MaxCopiedValues)
	for v := range view.ValuesIn(r, after) {
		copied := protoconv.CopiedValue(&v)
		if !page.tryReserve(1, proto.Size(copied)) {
			out.More = true
			break
		}
		out.Page = append(out.Page, copied)
	}
	return out
}

// maxTokensAheadOfClock is how far a token counter may be ahead of the clock. It allows for one
// minute of clock skew.
const maxTokensAheadOfClock = 60 * engine.TokensPerEpoch

// checkTokensWillIncrease rejects a replacement cluster that cannot guarantee higher tokens than its
// predecessor. The clock normally provides that guarantee, but not after a high form.first-token or
// --above-token has spread through the federation.
func checkTokensWillIncrease(c *engine.ActivateCluster) error {
	if !c.OldClusterStopped || c.Table.MaxToken() <= max(uint64(c.Token), c.Table.LocalCluster().Epoch)+maxTokensAheadOfClock {
		return nil
	}
	return fmt.Errorf("the federation's tokens are ahead of this cluster's clock, so new tokens could be too low: correct the clock, or "+
		"restore this cluster with an --above-token that exceeds %d and every token that a resource has seen (if it is empty, back it up first)",
		c.Table.MaxToken())
}

// transferRouteRange proposes a TransferRange if the range is idle and its values match the target's.
func transferRouteRange(req *request) { proposeUnlessRejected(req, (*engine.View).CheckTransferRange) }

// acceptRouteRange proposes an AcceptRange if its digest matches the local copy.
func acceptRouteRange(req *request) { proposeUnlessRejected(req, (*engine.View).CheckAcceptRange) }

// raiseRestoreTime proposes a RaiseRestoreTime if every member supports it.
func raiseRestoreTime(req *request) { proposeUnlessRejected(req, (*engine.View).CheckRaiseRestoreTime) }

// proposeUnlessRejected proposes a command if it passes the given check. It is used for checks that are too
// slow to run while applying the log entry, or that must keep the command out of the log.
func proposeUnlessRejected[C engine.Command](req *request, reject func(*engine.View, C) *engine.Rejected) {
	req.runAsync(func() {
		defer req.recoverPanic()
		if rejected := reject(req.server.replica.View(), req.command.(C)); rejected != nil {
			req.reject(rejected)
			return
		}
		_ = req.proposeCommand()
	})
}
