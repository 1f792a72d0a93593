package admin

import (
	"context"
	"io"
)

// Backup writes a backup of the whole cluster to w, in the format that `lockstepd backup restore` reads. It contains
// everything that was acknowledged before the call. The cluster continues to serve meanwhile. A node other than the
// leader sends the backup, if one can. Backup retries until ctx ends, for at most the client's request timeout, as long
// as nothing has been written. After an error, discard what was written.
//
// Errors:
//   - [client.ErrUnavailable]: no node sent a complete backup.
//   - [client.ErrNotPermitted]: the caller is not an operator.
//   - Any error that w returns.
func (a *Client) Backup(ctx context.Context, w io.Writer) error { return a.backend.Backup(ctx, w) }

// Report writes the bug report of the node at endpoint to w: a ZIP file with its recent events and
// its state. The file has paths and client names, but no secrets or values. The node needs no quorum.
// After an error, discard what was written.
//
// Errors:
//   - [client.ErrUnavailable]: the node does not answer, or has found no leader since it started and cannot tell who is an operator.
//   - [client.ErrNotPermitted]: the caller is not an operator.
//   - Any error that w returns.
func (a *Client) Report(ctx context.Context, endpoint string, w io.Writer) error {
	return a.backend.Report(ctx, endpoint, w)
}
