package inspect

import "lockstep/client"

// Description is an explanation in English sentences. Their wording may change. They contain what other clients have written, so
// escape them for the terminal or page that shows them.
type Description struct {
	// Summary is the state of the lock, and Order the order in which its requests are served.
	Summary, Order string
	// Holders describes the first holders of the lock, and of the locks above and below that keep others from taking it exclusively.
	Holders []DescribedHolder
	// Requests describes each of Explanation.Waiters.
	Requests []DescribedRequest
	Advice   []Advice
}

// DescribedHolder describes a grant.
type DescribedHolder struct {
	Grant client.GrantInfo `json:"grant"`
	// Summary names the holder. Outlook says whether it is alive, and when the lock is freed if nobody acts.
	Summary string `json:"summary"`
	Outlook string `json:"outlook"`
	// IfRevoked says what admin.Client.Revoke would do, and IfForced what Break would do. Each is empty if that call is of no use.
	IfRevoked string `json:"if_revoked,omitempty"`
	IfForced  string `json:"if_forced,omitempty"`
	// MayRevoke is set if the caller has the permission to these calls.
	MayRevoke bool `json:"may_revoke"`
	// WaitsFor is the lock for which the holder waits, itself or in a nested session.
	WaitsFor string `json:"waits_for,omitempty"`
}

// DescribedRequest describes a waiting request.
type DescribedRequest struct {
	Waiter  client.WaiterID `json:"waiter"`
	Summary string          `json:"summary"`
	// Reasons lists why it waits. Each continues the word "because".
	Reasons []string `json:"reasons"`
}

// Advice is a command for a shell, and its effect.
type Advice struct {
	Command string `json:"command"`
	Effect  string `json:"effect"`
}
