package httpapi

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"

	"connectrpc.com/connect/v2"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/docgen"
	"lockstep/nodes/serve"
)

// reasonDocs describes each value of the Lockstep-Reason header for docs/reference/errors.md.
var reasonDocs = map[string]string{
	"adopted":               "Another caller has adopted the lease and is now responsible for the work.",
	"already_run":           "A run with this ID has already started. Skip the job, or request a retry or rerun.",
	"already_waiting":       "The owner is already waiting for a lock. Use another owner, or request the locks together.",
	"busy":                  "The node is overloaded. Wait for the time given in `Retry-After`, then retry.",
	"cancelled":             "The request was canceled before it arrived. Send a new request.",
	"conversion_required":   "The owner already holds one of the requested locks. Convert or release it first.",
	"cross_shard":           "The locks are in different clusters or slots. Acquire them separately, or use the same `{tag}` in each path.",
	"deadlock":              "Waiting would cause a deadlock. Release your locks and start over.",
	"wait_die":              "The `wait-die` scheme does not allow waiting for an older owner. Release your locks and start over.",
	"forbidden":             "The principal does not have the required permission. Ask an operator for access.",
	"held":                  "The lock is held, has waiters or is in a lock delay. Try again later, or allow the request to wait.",
	"invalid":               "The request is malformed, or a field is out of range. See the message for details.",
	"lease_ended":           "The lease has expired, was released or has lost a lock. Stop using the protected resource.",
	"lease_unknown":         "No current or recent lease matches the secret. Stop using the protected resource.",
	"lockout":               "The ACL change would remove operator access or disable access control. Review the change.",
	"membership_changed":    "The `version` in a membership change is out of date. An earlier attempt may have taken effect.",
	"membership_rejected":   "The membership change is not allowed. See the message for details.",
	"moved":                 "Another cluster owns the path. Send the request to a node listed in `Lockstep-Addresses`.",
	"moving":                "The path is moving, or the cluster is inactive. Retry, and check `lockstep routes` if the error persists.",
	"namespace_in_use":      "The hierarchy setting cannot change while the namespace is in use. Release its locks first.",
	"namespace_only_rule":   "This policy cannot be set on an individual lock. Set it on the namespace.",
	"no_grant":              "The grant to be revoked no longer exists. Check the current holders.",
	"no_leader":             "The node cannot reach a leader. Retry on any node.",
	"not_joined":            "The node has not joined a cluster. Retry on another node.",
	"no_quorum":             "The leader could not reach a majority of voters. Retry on any node.",
	"not_bound":             "The request needs session credentials. Send the `Lockstep-Session` header.",
	"not_exclusive":         "Writing a value or starting a run requires an exclusive lock. Upgrade the lock first.",
	"not_holder":            "The caller does not hold the lock with this token. Stop using the protected resource.",
	"not_permitted":         "The credentials or browser origin are not allowed to make this request. See the message for details.",
	"incompatible_version":  "A node is running an incompatible version. Finish the upgrade, then retry.",
	"lock_order":            "The namespace requires locks to be acquired in path order. Release your locks and acquire them in order.",
	"permits_mismatch":      "The path is in use with a different lock type or semaphore size. Use the same settings in all clients.",
	"quota":                 "A quota has been reached. Reduce usage, or ask an operator to raise the quota.",
	"resource_exhausted":    "The cluster limit in the message was reached. Retry only if `Retry-After` is set, with a new secret.",
	"revoked":               "The lock is being revoked. Stop the work and release the lock.",
	"route_conflict":        "The routing change is not allowed in the current state. Check `lockstep routes`.",
	"run_active":            "The job has a run in progress. Wait for it to finish.",
	"run_too_old":           "The scheduled time predates the job's history and may already have run. To run it anyway, use a named ID.",
	"run_unknown":           "The attempt never started, was deleted or was superseded. Check the run record.",
	"secret_reused":         "The secret was already used for a different request. Generate a new secret.",
	"sequence_acknowledged": "The client has already acknowledged the response to this request. Do not resend it.",
	"sequence_reused":       "The sequence number was already used for a different request. Use a new number.",
	"sequence_too_high":     "The session has too many unacknowledged requests. Acknowledge earlier responses first.",
	"session_expired":       "The session has expired or was closed, and its locks are lost. Stop the work and open a new session.",
	"session_unknown":       "The session does not exist. Stop the work and open a new session.",
	"spread_root":           "The root of a spread namespace cannot be locked or store a value. Use a path under it.",
	"stale_term":            "An internal command from a previous leader was discarded. No action is needed.",
	"stopping":              "The node is shutting down. Retry on another node.",
	"timed_out":             "The wait timed out before the lock was available. Try again with a new secret.",
	"too_stale":             "The node is too far behind to serve this stale read. Retry on another node, or allow older data.",
	"unknown_outcome":       "The request may have taken effect. Retry it unchanged, with the same secret or sequence number.",
	"upgrade_conflict":      "Another holder is already waiting to upgrade. Release the lock and acquire it again.",
	"version_mismatch":      "The value or ACL has changed since it was read. Read it again before retrying.",
	"wrong_cluster":         "The node belongs to a different cluster. Check the endpoints and cluster name.",
	"wrong_credential":      "The secret or principal does not match the session. Use the credentials that opened the session.",
	"wrong_epoch":           "The session predates a restore or recovery. Stop the work and open a new session.",
}

// TestReferenceDocs writes every rejection and problem as an HTTP response and documents the result.
func TestReferenceDocs(t *testing.T) {
	byReason := map[string][]string{}
	add := func(err error) {
		response := httptest.NewRecorder()
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, acquirePath, nil)
		request.Header.Set("Content-Type", "application/json")
		writeError(response, request, err)
		// The server's writer may override the status that connect chose.
		sent := httptest.NewRecorder()
		maps.Copy(sent.Header(), response.Header())
		(&meteredWriter{ResponseWriter: sent}).WriteHeader(response.Code)
		reason, code := response.Header().Get(errorReasonHeader), connect.CodeOf(toAPIError(err))
		byReason[reason] = []string{docgen.CodeSpans(reason), strconv.Itoa(sent.Code), docgen.CodeSpans(code.String()), reasonDocs[reason]}
	}
	for number := range lockstepv1.Reason_name {
		add(&serve.RejectionError{Rejection: &lockstepv1.Rejection{Reason: lockstepv1.Reason(number)}})
	}
	for number := range lockstepv1.Code_name {
		add(newProblemError(lockstepv1.Code(number), ""))
	}
	delete(byReason, "unspecified")

	reasons := slices.Sorted(maps.Keys(byReason))
	require.Equal(t, reasons, slices.Sorted(maps.Keys(reasonDocs)), "describe each reason in reasonDocs")
	rows := [][]string{{"Reason", "HTTP status", "gRPC code", "Description"}}
	for _, reason := range reasons {
		rows = append(rows, byReason[reason])
	}
	docgen.SyncSection(t, "../../docs/reference/errors.md", "reasons", docgen.MarkdownTable(rows))
}
