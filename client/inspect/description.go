package inspect

import "lockstep/client"

// Description is a human-readable explanation. The wording may change between versions. It includes
// text supplied by other clients, so escape it before displaying it in a terminal or web page.
type Description struct {
	// Summary describes the lock's state, and QueueOrder describes its queueing policy.
	Summary, QueueOrder string
	// Holders describes the first few holders, including holders of ancestor and descendant locks that
	// would block an exclusive request.
	Holders []DescribedHolder
	// Requests describes each of Explanation.Waiters.
	Requests []DescribedRequest
	Advice   []Advice
}

// DescribedHolder describes a grant.
type DescribedHolder struct {
	Grant client.GrantInfo `json:"grant"`
	// Summary identifies the holder. Outlook describes whether it is alive and when the lock will be
	// released without intervention.
	Summary string `json:"summary"`
	Outlook string `json:"outlook"`
	// IfRevoked and IfForced describe the effect of admin.Client.Revoke and Break. Each is empty if the
	// call would not help.
	IfRevoked string `json:"if_revoked,omitempty"`
	IfForced  string `json:"if_forced,omitempty"`
	// MayRevoke is true if the caller has permission to revoke or break the grant.
	MayRevoke bool `json:"may_revoke"`
	// WaitsFor is the lock that the holder is waiting for, directly or in a nested session.
	WaitsFor string `json:"waits_for,omitempty"`
}

// DescribedRequest describes a waiting request.
type DescribedRequest struct {
	Waiter  client.WaiterID `json:"waiter"`
	Summary string          `json:"summary"`
	// Reasons explains why the request is waiting. Each entry is a clause that can follow "because".
	Reasons []string `json:"reasons"`
}

// Advice is a suggested shell command and a description of its effect.
type Advice struct {
	Command string `json:"command"`
	Effect  string `json:"effect"`
}
