package historyconv

import (
	"reflect"
	"time"

	"lockstep/linearizability/history"
	"lockstep/nodes/group/replica"
)

// ConvertEntry converts an applied entry.
func ConvertEntry(a *replica.AppliedEntry) history.Entry {
	return history.Entry{
		Index: a.Entry.Index, Term: a.Entry.Term, Time: time.Duration(a.Entry.Time),
		Commands: Convert[[]history.Command](a.Entry.Commands),
		Results:  Convert[[]history.Result](a.Outcome.Results),
		Changes:  Convert[[]history.Change](a.Outcome.Events),
		Runs:     Convert[[]history.RunChange](a.Outcome.RunChanges),
	}
}

// Convert converts an engine value or slice to the history type T, dropping fields that T does not
// have. Modes, reasons and event kinds use the same numbers in both packages. It panics on a type
// mismatch and is safe for concurrent use.
func Convert[T any](src any) (dst T) {
	assignValue(reflect.ValueOf(&dst).Elem(), reflect.ValueOf(src))
	return dst
}

var engineToHistoryNames = map[string]string{
	"Rejected.Holder": "Grant",
	"Waiter.ID":       "Waiter",
	"SessionInfo.ID":  "Session",
}
