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
func (p *pump) refreshPermissions() {
	list := p.deps.ACL()
	if list == p.acl {
		return
	}
	p.acl, p.of = list, list.PermissionsOf(p.deps.Principal)
	for _, id := range p.ids() {
		if w := p.watches[id]; !p.covers(w.prefix, w.exact) {
			p.end(id, lockstepv1.WatchEnded_REASON_FORBIDDEN, p.forbids(w.prefix))
		}
	}
}

// covers reports whether the watcher has read permission on at least one of the watched paths.
func (p *pump) covers(prefix string, exact bool) bool {
	if exact {
		return p.of.Allows(authz.Read, prefix)
	}
	return len(p.of.ReadableSpans(prefix)) > 0
}

func (p *pump) forbids(prefix string) string {
	return fmt.Sprintf("%q needs the read permission on %s", p.deps.Principal, prefix)
}

// visible reports whether a principal may see an event. Session and cluster-wide events require read
// permission on the root, except for leader changes, which are visible to everyone.
func visible(of *authz.PrincipalAccess, e *engine.Event) bool {
	return of == nil || e.Kind == engine.EventLeadershipBegan || of.Allows(authz.Read, cmp.Or(e.Path, lockpath.Root))
}
