package client

// Revoker is the operator who revoked a grant.
type Revoker struct {
	// Principal comes from the operator's certificate. Label is what the operator's client says about itself,
	// such as user and host.
	Principal string `json:"principal"`
	Label     string `json:"label,omitempty"`
	// Reason is the operator's reason. It may be empty.
	Reason string `json:"reason,omitempty"`
}

// String returns the operator and the reason.
func (r Revoker) String() string {
	s := r.Principal
	if r.Label != "" {
		s += " (" + r.Label + ")"
	}
	if r.Reason != "" {
		s += ": " + r.Reason
	}
	return s
}

// Revoker returns the operator who revoked the grant. It returns nil if no operator did, or if this client
// does not know who it was, as after an interrupted connection.
func (g *Grant) Revoker() *Revoker {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.held.revoker
}
