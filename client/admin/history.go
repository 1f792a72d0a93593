package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// HistoryQuery selects audit log records.
type HistoryQuery struct {
	// Prefix selects records for a lock and its descendants. Use "/" for all records. If Exact is set,
	// descendants are excluded.
	Prefix string
	Exact  bool
	// Principal, if set, selects records in which this principal is the holder or the operator.
	Principal string
	// Actions, if set, selects records by action, such as "granted" or "broken".
	Actions []string
	// Since, if set, excludes earlier records.
	Since time.Time
	// Limit is the maximum number of records; 0 means 1,000.
	Limit int
	// Timeout is how long the connected node waits for the other nodes' audit logs. The default and maximum is 4s.
	Timeout time.Duration
}

const defaultHistoryLimit = 1000

// History holds audit records from all nodes, newest first.
type History struct {
	Records []HistoryRecord `json:"records"`
	// More is set if there are older records.
	More bool `json:"more"`
	// Gaps lists the periods that no responding node has records for, oldest first.
	Gaps []HistoryGap `json:"gaps,omitempty"`
	// Nodes lists the cluster members and any problems reading their logs.
	Nodes []HistoryNode `json:"nodes"`
}

// HistoryRecord is an audit log record. See docs/operate/audit-log.md for the actions and fields.
type HistoryRecord struct {
	Time   time.Time `json:"time"`
	Action string    `json:"action"`
	Path   string    `json:"path,omitempty"`
	// Principal comes from the client certificate. Client is the client's self-reported name, and Host
	// is its hostname or address.
	Principal string `json:"principal,omitempty"`
	Host      string `json:"host,omitempty"`
	Client    string `json:"client,omitempty"`
	// Session is the client's session ID, or its lease ID if Lease is set.
	Session client.SessionID `json:"session,omitempty"`
	Lease   bool             `json:"lease,omitempty"`
	Mode    string           `json:"mode,omitempty"`
	Token   client.Token     `json:"token,omitempty"`
	// PreviousToken is the token before a conversion.
	PreviousToken client.Token `json:"previous_token,omitempty"`
	// Link is the job URL supplied by the holder. It is only set for grants and conversions.
	Link string `json:"link,omitempty"`
	// HeldMS is how long the lock was held, in milliseconds. It is set when a grant ends.
	HeldMS int64 `json:"held_ms,omitempty"`
	// Actor is the operator who performed the action, or the principal that released another principal's
	// lease. ActorClient is that client's self-reported name.
	Actor       string `json:"actor,omitempty"`
	ActorClient string `json:"actor_client,omitempty"`
	Reason      string `json:"reason,omitempty"`
	// RelayNode is the node that forwarded the request, if its client was not connected to the
	// leader. It is set for sessions, and for privileged requests.
	RelayNode string `json:"relay_node,omitempty"`
	// Address and Credential describe the connection as seen by the node. Unlike Client and Host, they are not
	// self-reported. Credential is a certificate serial number, or "password:" followed by a password ID.
	Address    string `json:"address,omitempty"`
	Credential string `json:"credential,omitempty"`
	// LostRecords is the number of similar records dropped before this one.
	LostRecords uint64 `json:"lost_records,omitempty"`
	// Epoch, Index and Ordinal are the record's position in the replicated log.
	Epoch   uint64 `json:"epoch"`
	Index   uint64 `json:"index"`
	Ordinal uint32 `json:"ordinal"`
	// Node is set if only this node has the record.
	Node string `json:"node,omitempty"`
	// Cluster is left empty by History. Callers can set it when merging results from several clusters.
	Cluster string `json:"cluster,omitempty"`
}

// HistoryGap describes a period with missing records.
type HistoryGap struct {
	// FromStart is true if the audit log has no records before Until.
	FromStart bool `json:"from_start"`
	// Until is when records resume, or zero if the gap is ongoing.
	Until time.Time `json:"until,omitzero"`
	// Action is set if records were dropped because a principal exceeded its audit log quota. It holds the
	// action of the dropped records, or "use" for routine lock activity. If it is empty, Principal,
	// LostRecords and Since are unset.
	Action string `json:"action,omitempty"`
	// Principal is the principal whose records were dropped. It is empty if there were several or the
	// caller is not allowed to see it.
	Principal string `json:"principal,omitempty"`
	// LostRecords is an upper bound on the number of dropped records, or 0 if the caller is not allowed to see it.
	LostRecords uint64 `json:"lost_records,omitempty"`
	// Since is the time of the first missing record.
	Since time.Time `json:"since,omitzero"`
	// Cluster is left empty by History. See HistoryRecord.Cluster.
	Cluster string `json:"cluster,omitempty"`
}

// HistoryNode describes a node whose audit log was queried.
type HistoryNode struct {
	Node string `json:"node"`
	// Problem is the error message if the node's records are missing or incomplete.
	Problem string `json:"problem,omitempty"`
}

// History searches the audit logs of all nodes. It does not require a quorum. Large results are fetched in
// pages. If ctx is done first, History returns the records found so far along with the error.
//
// Errors:
//   - [client.ErrUnavailable]: no node responded in time.
//   - [client.ErrNotPermitted]: the caller is not allowed to read these records.
//   - [client.ErrInvalid]: the query is invalid.
func (a *Client) History(ctx context.Context, q HistoryQuery) (*History, error) {
	const op = "history"
	if q.Limit <= 0 {
		q.Limit = defaultHistoryLimit
	}
	m := &lockstepv1.ListHistory{Prefix: q.Prefix, Exact: q.Exact, Principal: q.Principal, Actions: q.Actions, TimeoutNs: int64(q.Timeout)}
	if !q.Since.IsZero() {
		m.SinceNs = q.Since.UnixNano()
	}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: m}}
	all := &History{Records: []HistoryRecord{}}
	if err := a.backend.CheckString(op, "the principal", q.Principal); err != nil {
		return all, err
	}
	owner, err := a.backend.OwningCluster(ctx, q.Prefix)
	if err != nil {
		return all, err
	}
	a = New(owner)
	for {
		m.Limit = uint32(q.Limit - len(all.Records))
		f, err := a.backend.Read(ctx, op, q.Prefix, nil, func(clientapi.ReadParams) *lockstepv1.ClientFrame { return frame })
		page, err := expectResponse(op, f.GetHistory(), err)
		if err != nil {
			all.More = true
			return all, err
		}
		if err := all.appendPage(page); err != nil {
			return nil, &client.Error{
				Op: op, Path: q.Prefix, Err: client.ErrInvalid, Reason: client.ReasonIncompatibleVersion,
				Detail: "failed to decode an audit record", Cause: err,
			}
		}
		m.BeforePosition = page.GetNextPosition()
		all.More = m.GetBeforePosition() != nil
		if !all.More || len(all.Records) >= q.Limit {
			return all, nil
		}
	}
}

// appendPage appends the next (older) page of results.
func (h *History) appendPage(page *lockstepv1.History) error {
	for _, encoded := range page.GetRecords() {
		var r HistoryRecord
		if err := json.Unmarshal(encoded, &r); err != nil {
			return err
		}
		h.Records = append(h.Records, r)
	}
	var missing []HistoryGap
	for _, gap := range page.GetGaps() {
		if g := historyGap(gap); !h.mergeGap(g) {
			missing = append(missing, g)
		}
	}
	h.Gaps = append(missing, h.Gaps...)
	earlier := h.Nodes
	h.Nodes = nil
	for _, n := range page.GetNodes() {
		problem := n.GetProblem()
		if i := slices.IndexFunc(earlier, func(e HistoryNode) bool { return e.Node == n.GetNode() }); i >= 0 {
			problem = cmp.Or(problem, earlier[i].Problem) // keep problems from earlier pages
		}
		h.Nodes = append(h.Nodes, HistoryNode{Node: n.GetNode(), Problem: problem})
	}
	return nil
}

// mergeGap merges g into a known gap with the same action and principal, and reports whether one exists.
func (h *History) mergeGap(g HistoryGap) bool {
	i := slices.IndexFunc(h.Gaps, func(later HistoryGap) bool {
		return g.Action != "" && later.Action == g.Action && later.Principal == g.Principal
	})
	if i >= 0 {
		h.Gaps[i].Since = g.Since
		h.Gaps[i].LostRecords += g.LostRecords
	}
	return i >= 0
}
