package watch

import (
	"cmp"
	"fmt"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
)

// refreshPermissions looks up the watcher's permissions if the access control list has changed, and ends the watches that
// can show nothing any more. Every change of the list is an event, so it takes effect at once.
func (p *pump) refreshPermissions() {
	list := p.deps.ACL()
	if list == p.acl {
		return
	}
	p.acl, p.of = list, list.Of(p.deps.Principal)
	for _, id := range p.ids() {
		if w := p.watches[id]; !p.covers(w.prefix, w.exact) {
			p.end(id, lockstepv1.WatchEnded_REASON_FORBIDDEN, p.forbids(w.prefix))
		}
	}
}

// covers reports whether the watcher may read any path that a watch covers.
func (p *pump) covers(prefix string, exact bool) bool {
	if exact {
		return p.of.May(authz.Read, prefix)
	}
	return len(p.of.Readable(prefix)) > 0
}

func (p *pump) forbids(prefix string) string {
	return fmt.Sprintf("%q may not read %s: ask an operator for the permission", p.deps.Principal, prefix)
}

// visible reports whether a principal may learn of an event. Events of sessions and of the whole cluster
// have no path, or "/". Except for leaderships, they are for those who may read everything.
func visible(of *authz.Of, e *engine.Event) bool {
	return of == nil || e.Kind == engine.EventLeadershipBegan || of.May(authz.Read, cmp.Or(e.Path, lockpath.Root))
}
