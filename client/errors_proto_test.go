package client

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/docgen"
)

// TestReferenceDocs checks that every rejection maps to a typed error, and documents the mapping.
func TestReferenceDocs(t *testing.T) {
	names := map[error]string{
		ErrSessionExpired: "ErrSessionExpired", Reason(""): "",
		ErrNotPermitted: "ErrNotPermitted", ErrHeld: "ErrHeld",
		ReasonNotHeld: "ReasonNotHeld", ReasonRevoked: "ReasonRevoked",
		ReasonConversionRequired: "ReasonConversionRequired", ReasonUpgradeConflict: "ReasonUpgradeConflict",
		ReasonValueChanged: "ReasonValueChanged", ReasonNotExclusive: "ReasonNotExclusive",
		ReasonAlreadyWaiting: "ReasonAlreadyWaiting", ReasonDeadlock: "ReasonDeadlock",
		ReasonLockOrder: "ReasonLockOrder", ReasonPermitsMismatch: "ReasonPermitsMismatch", ReasonNamespaceInUse: "ReasonNamespaceInUse",
		ErrInvalid:      "ErrInvalid",
		ReasonForbidden: "ReasonForbidden", ReasonLockout: "ReasonLockout",
		ReasonLimit: "ReasonLimit", ErrTimeout: "ErrTimeout", ErrLost: "ErrLost",
		ErrUnavailable: "ErrUnavailable", ErrOutcomeUnknown: "ErrOutcomeUnknown",
		ReasonMoved: "ReasonMoved", ReasonMoving: "ReasonMoving", ReasonCrossShard: "ReasonCrossShard", ReasonSpreadRoot: "ReasonSpreadRoot",
		ReasonRouteConflict: "ReasonRouteConflict", ReasonAdopted: "ReasonAdopted",
		ReasonAlreadyRun: "ReasonAlreadyRun", ReasonRunTooOld: "ReasonRunTooOld",
		ReasonRunActive: "ReasonRunActive", ReasonRunUnknown: "ReasonRunUnknown",
	}
	reasonsByError := map[string][]string{}
	for r := lockstepv1.Reason(1); int(r) < 2*len(lockstepv1.Reason_name); r++ {
		name, exists := lockstepv1.Reason_name[int32(r)]
		if !exists {
			continue
		}
		e := newRejectionError("try", "/a", &lockstepv1.Rejection{Reason: r, Detail: "what to do"})
		assert.Equal(t, "what to do", e.Detail, "%s is not known", name)
		require.Contains(t, names, e.Err, name)
		require.ErrorIs(t, e, e.Err)
		assert.False(t, errors.Is(e, ReasonClosed))
		reason := names[e.Reason]
		require.Equal(t, e.Reason != "", reason != "", name)
		if reason != "" {
			require.ErrorIs(t, e, e.Reason)
		}
		matches := docgen.CodeSpans(names[e.Err], reason)
		reasonsByError[matches] = append(reasonsByError[matches], strings.ToLower(strings.TrimPrefix(name, "REASON_")))
	}
	rows := [][]string{{"`errors.Is` matches", "Server reasons"}}
	for _, matches := range slices.Sorted(maps.Keys(reasonsByError)) {
		rows = append(rows, []string{matches, docgen.CodeSpans(reasonsByError[matches]...)})
	}
	docgen.SyncSection(t, "../docs/reference/errors.md", "go", docgen.MarkdownTable(rows))
}
