package watch

import (
	"cmp"
	"fmt"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
)

// refreshPermissions reloads the watcher's permissions after an ACL change and closes watches that it
// can no longer read. ACL changes generate an event, so they take effect immediately.
func (p *eventPump) refreshPermissions() {
	list := p.deps.ACL()
	if list == p.acl {
		return
	}
	p.acl, p.permissions = list, list.PermissionsOf(p.deps.Principal)
	for _, id := range p.sortedWatchIDs() {
		if w := p.watchesByID[id]; !p.canReadAnyWatchedPath(w.prefix, w.isExact) {
			p.endWatch(id, lockstepv1.WatchEnded_REASON_FORBIDDEN, p.permissionDeniedDetail(w.prefix))
		}
	}
}

func (p *eventPump) canReadAnyWatchedPath(prefix string, exact bool) bool {
	if exact {
		return p.permissions.Allows(authz.Read, prefix)
	}
	return len(p.permissions.ReadableSpans(prefix)) > 0
}

func (p *eventPump) permissionDeniedDetail(prefix string) string {
	return fmt.Sprintf("%q needs the read permission on %s", p.deps.Principal, prefix)
}

// isEventVisible reports whether a principal may see an event. Session and cluster-wide events require read
// permission on the root, except for leader changes, which are visible to everyone.
func isEventVisible(permissions *authz.PrincipalAccess, e *engine.Event) bool {
	return permissions == nil || e.Kind == engine.EventLeadershipBegan || permissions.Allows(authz.Read, cmp.Or(e.Path, lockpath.Root))
}
