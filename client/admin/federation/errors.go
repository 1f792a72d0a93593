package federation

import (
	"fmt"
	"strings"

	"lockstep/client"
)

// ClusterError records an error and the cluster that caused it.
type ClusterError struct {
	Cluster string
	Err     error
}

func (e *ClusterError) Error() string {
	name := "cluster " + e.Cluster + ": " // some client errors already include this
	return name + strings.Replace(strings.TrimPrefix(e.Err.Error(), "lockstep: "), name, "", 1)
}

// Unwrap returns Err.
func (e *ClusterError) Unwrap() error { return e.Err }

// standaloneError is returned for a cluster that should be in a federation but has no routing table.
type standaloneError struct{ cluster, federation string }

func (e *standaloneError) Error() string { return e.Unwrap().Error() }

func (e *standaloneError) Unwrap() error {
	return newRouteConflictError(
		"cluster %s has no routes and is serving every path: check the address. If it is a member that lost its routes, "+
			"restart its nodes with the setting federation: %s, which takes it out of service until it is activated", e.cluster, e.federation)
}

// RangeBusyError is returned when a range could not be moved because its locks were still in use. The
// source cluster resumes serving the range.
type RangeBusyError struct{ Step }

func (e *RangeBusyError) Error() string {
	first := e.State.Locks[0]
	subject, remedy := first.Path+" is", "try again later, allow a longer pause, or let the move revoke the locks"
	if e.State.BusyLocks > 1 {
		subject = fmt.Sprintf("%s and %d more are", first.Path, e.State.BusyLocks-1)
	}
	if path, found := findNonExpiringLock(e.State.Locks); found {
		remedy = "the lock " + path + " never expires, so release it first"
	}
	return fmt.Sprintf("%v was not moved from cluster %s because %s in use: %s", e.Range, e.SourceCluster, subject, remedy)
}

// Unwrap returns [client.ErrHeld].
func (*RangeBusyError) Unwrap() error { return client.ErrHeld }

// neverExpires reports whether a grant remains held indefinitely if its holder dies.
func neverExpires(g client.GrantInfo) bool { return (g.Persistent || g.IsLease) && g.ExpiresAt == 0 }

func findNonExpiringLock(locks []client.LockInfo) (path string, found bool) {
	for _, l := range locks {
		for _, g := range l.Holders {
			if neverExpires(g) {
				return l.Path, true
			}
		}
	}
	return "", false
}

func newRouteConflictError(format string, args ...any) error {
	return &client.Error{Err: client.ErrInvalid, Reason: client.ReasonRouteConflict, Detail: fmt.Sprintf(format, args...)}
}
