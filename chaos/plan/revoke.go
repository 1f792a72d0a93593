package plan

import "lockstep/chaos/planfield"

// Revoke revokes a lock from its current holder.
type Revoke struct {
	Path string
	// Immediate revokes the grant immediately, without waiting for the holder to release it.
	Immediate bool
}

func (r *Revoke) fields() []planfield.Field {
	return []planfield.Field{pathField("path", &r.Path, "/a"), planfield.Bool("now", &r.Immediate)}
}
