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
	// Says names the holder. Outlook says whether it is alive, and when the lock is freed if nobody acts.
	Says    string `json:"says"`
	Outlook string `json:"outlook"`
	// IfAsked says what admin.Client.Revoke would do, and IfTaken what Break would do. Each is empty if that call is of no use.
	IfAsked string `json:"if_asked,omitempty"`
	IfTaken string `json:"if_taken,omitempty"`
	// MayRevoke is set if the caller has the right to these calls.
	MayRevoke bool `json:"may_revoke"`
	// WaitsFor is the lock for which the holder waits, itself or in a nested session.
	WaitsFor string `json:"waits_for,omitempty"`
}

// DescribedRequest describes a waiting request.
type DescribedRequest struct {
	Waiter client.WaiterID `json:"waiter"`
	Says   string          `json:"says"`
	// Because lists the reasons why it waits. Each continues the word "because".
	Because []string `json:"because"`
}

// Advice is a command for a shell, and its effect.
type Advice struct {
	Command string `json:"command"`
	Does    string `json:"does"`
}
