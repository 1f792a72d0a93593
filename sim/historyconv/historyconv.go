package historyconv

import (
	"reflect"
	"time"

	"lockstep/linearizability/history"
	"lockstep/nodes/group/replica"
)

// Entry converts an applied entry.
func Entry(a *replica.AppliedEntry) history.Entry {
	return history.Entry{
		Index: a.Entry.Index, Term: a.Entry.Term, Time: time.Duration(a.Entry.Time),
		Commands: To[[]history.Command](a.Entry.Commands),
		Results:  To[[]history.Result](a.Outcome.Results),
		Changes:  To[[]history.Change](a.Outcome.Events),
		Runs:     To[[]history.RunChange](a.Outcome.RunChanges),
	}
}

// To converts an engine value or slice to the history type T, dropping fields that T does not have.
// Modes, reasons and event kinds use the same numbers in both packages. To panics on a type mismatch
// and is safe for concurrent use.
func To[T any](from any) (to T) {
	assign(reflect.ValueOf(&to).Elem(), reflect.ValueOf(from))
	return to
}

// renamed maps engine field names to their history equivalents.
var renamed = map[string]string{
	"Rejected.Holder": "Grant",
	"Waiter.ID":       "Waiter",
	"SessionInfo.ID":  "Session",
}
