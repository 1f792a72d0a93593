package admin

import (
	"context"
	"io"
)

// Backup writes a full cluster backup to w, for use with `lockstepd backup restore`. It includes every
// write acknowledged before the call. The cluster remains available during the backup, which is served
// by a follower if possible.
//
// Until the first byte is written, Backup retries for up to the request timeout or until ctx is done.
// If it returns an error, discard any partial output.
//
// Errors:
//   - [client.ErrUnavailable]: no node sent a complete backup.
//   - [client.ErrNotPermitted]: the caller is not an operator.
//   - Any error that w returns.
func (a *Client) Backup(ctx context.Context, w io.Writer) error { return a.backend.Backup(ctx, w) }

// DiagnosticReport writes a diagnostic report for the node at endpoint to w. The report is a ZIP file with the
// node's state and recent events. It includes paths and client names, but no secrets or values. It
// does not require a quorum. If it returns an error, discard any partial output.
//
// Errors:
//   - [client.ErrUnavailable]: the node is unreachable, or cannot check permissions because it has not
//     seen a leader since starting.
//   - [client.ErrNotPermitted]: the caller is not an operator.
//   - Any error that w returns.
func (a *Client) DiagnosticReport(ctx context.Context, endpoint string, w io.Writer) error {
	return a.backend.DiagnosticReport(ctx, endpoint, w)
}
