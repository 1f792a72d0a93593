package historyconv

import (
	"reflect"
	"time"

	"lockstep/linearizability/history"
	"lockstep/nodes/group/replica"
)

// Entry converts an applied entry.
func Entry(a *replica.Applied) history.Entry {
	return history.Entry{
		Index: a.Entry.Index, Term: a.Entry.Term, Time: time.Duration(a.Entry.Time),
		Commands: To[[]history.Command](a.Entry.Commands),
		Results:  To[[]history.Result](a.Outcome.Results),
		Changes:  To[[]history.Change](a.Outcome.Events),
		Runs:     To[[]history.RunChange](a.Outcome.Runs),
	}
}

// To converts a value of package engine, or a slice of them, to the type T of package history. It
// leaves out the fields that T does not have. Modes, reasons and kinds of events have the same numbers
// in both packages. It panics if the types do not match. It is safe for concurrent use.
func To[T any](from any) (to T) {
	assign(reflect.ValueOf(&to).Elem(), reflect.ValueOf(from))
	return to
}

// renamed has the types and fields of package engine that have other names in a history.
var renamed = map[string]string{
	"BecomeLeader":      "TakeLeadership",
	"BecameLeader":      "LeadershipTaken",
	"SetACL.List":       "ACL",
	"Cancelled.Outcome": "Cancel",
	"Rejected.Holder":   "Grant",
	"Range.Prefix":      "Path",
	"Waiter.ID":         "Waiter",
	"SessionInfo.ID":    "Session",

	"RateDecision.Remaining": "Available",
}
