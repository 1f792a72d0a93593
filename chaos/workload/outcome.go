package workload

import (
	"errors"
	"strconv"

	"lockstep/client"
	"lockstep/linearizability/history"
)

// clientErrorNames maps the client's errors to names. If an error wraps several, the first match is the
// most specific.
var clientErrorNames = []struct {
	err  error
	name string
}{
	{client.ReasonValueChanged, "ErrValueChanged"},
	{client.ReasonNotExclusive, "ErrNotExclusive"},
	{client.ReasonConversionRequired, "ErrConversion"},
	{client.ReasonUpgradeConflict, "ErrUpgradeConflict"},
	{client.ReasonAdopted, "ErrAdopted"},
	{client.ReasonRevoked, "ErrRevoked"},
	{client.ReasonAlreadyWaiting, "ErrAlreadyWaiting"},
	{client.ReasonDeadlock, "ErrDeadlock"},
	{client.ReasonLockOrder, "ErrOrder"},
	{client.ReasonPermitsMismatch, "ErrPermits"},
	{client.ReasonNamespaceInUse, "ErrNamespaceInUse"},
	{client.ReasonNewEpoch, "ErrNewEpoch"},
	{client.ErrSessionExpired, "ErrSessionExpired"},
	{client.ReasonNotHeld, "ErrNotHeld"},
	{client.ErrLost, "ErrLost"},
	{client.ErrTimeout, "ErrTimeout"},
	{client.ReasonLimit, "ErrResourceExhausted"},
	{client.ErrNotPermitted, "ErrNotPermitted"},
	{client.ReasonTooStale, "ErrTooStale"},
	{client.ReasonWrongCluster, "ErrWrongCluster"},
	{client.ReasonIncompatibleVersion, "ErrVersion"},
	{client.ErrHeld, "ErrHeld"},
	{client.ErrInvalid, "ErrInvalid"},
	{client.ReasonCompacted, "ErrHistoryGone"},
	{client.ReasonClosed, "ErrClosed"},
	{client.ReasonCircuitOpen, "ErrCircuitOpen"},
	{client.ErrUnavailable, "ErrUnavailable"},
}

// classifyError returns the outcome that the client documentation specifies for an error, and the error's name.
func classifyError(op history.Operation, err error) (history.Outcome, string) {
	name := ""
	for _, s := range clientErrorNames {
		if errors.Is(err, s.err) {
			name = s.name
			break
		}
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Op == "acquire" && errors.Is(e.Err, client.ErrLost) &&
		errors.Is(e.Cause, client.ReasonRevoked) {
		name = "ErrLost" // the revoked grant is an outer one, not the requested one
	}
	switch {
	case errors.Is(err, client.ErrOutcomeUnknown):
		return history.OutcomeUnknown, name
	case errors.Is(err, client.ReasonClosed) && !errors.Is(err, client.ReasonNotHeld):
		return history.OutcomeClosed, name
	case continuesAfterError(op) && !errors.Is(err, client.ReasonNotHeld):
		return history.OutcomeUnknown, name
	case op == history.OpAcquire || op == history.OpTryAcquire || op == history.OpConvert ||
		op == history.OpSetValue || op == history.OpSetRules:
		// The lock may have been granted before the session expired. Values and rules also outlive the session.
		if errors.Is(err, client.ErrSessionExpired) || errors.Is(err, client.ErrLost) && !errors.Is(err, client.ReasonNotHeld) {
			return history.OutcomeUnknown, name
		}
	}
	return history.OutcomeRejected, name
}

// continuesAfterError reports whether an operation continues in the background after it has returned an error.
func continuesAfterError(op history.Operation) bool {
	return op == history.OpRelease || op == history.OpEndSession
}

func itoa(n int) string { return strconv.Itoa(n) }
