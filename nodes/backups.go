package nodes

import (
	"io"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/backup"
)

// Backup writes a full backup to w while the node keeps serving. The backup includes every write
// acknowledged before the call. It fails if the node cannot confirm that it is up to date, or if
// another backup is in progress.
func (n *Node) Backup(w io.Writer) (backup.Header, error) {
	if n.raft.Load() == nil || !n.running.Load() {
		return backup.Header{}, ErrNotRunning
	}
	return n.server.Backup(w)
}

// HighestOwnedRouteVersion returns the highest Route.Version among the ranges that this cluster owns, or 0 if the
// node is not ready. The result is comparable to a fencing token. If a backup's last token is lower,
// the backup was taken before one of those ranges moved to this cluster.
func (n *Node) HighestOwnedRouteVersion() (number uint64) {
	table := n.server.Routes()
	if table == nil || n.CheckReadiness() != nil {
		return 0
	}
	for _, route := range table.Routes {
		if table.OwnsRoute(route) {
			number = max(number, route.Version)
		}
	}
	return number
}

// SetBackupStatus updates the scheduled backup section of the node status.
func (n *Node) SetBackupStatus(state *lockstepv1.ScheduledBackups) { n.server.SetBackupStatus(state) }
