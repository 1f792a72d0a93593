package plan

import "lockstep/chaos/field"

// Revoke takes a lock from its current holder.
type Revoke struct {
	Path string
	// Now breaks the grant without asking the holder.
	Now bool
}

func (a *Revoke) fields() []field.Field {
	return []field.Field{path("path", &a.Path, "/a"), field.Yes("now", &a.Now)}
}
