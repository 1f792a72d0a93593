package history

// TokenAndFloor holds the fencing token and floor that an acquire call returned for one lock.
type TokenAndFloor struct {
	Token uint64 `json:"token,string"`
	Floor uint64 `json:"floor,string"`
}

// Parts splits a multi-lock call into one call per lock, sorted by path. Return.Part returns the
// corresponding results.
func (c Call) Parts() []Call {
	and := c.AdditionalLocks.Items()
	c.AdditionalLocks = ""
	parts := make([]Call, 1+len(and))
	parts[0] = c
	for i, w := range and {
		c.Path = w.Path
		c.Mode = w.Mode
		c.Permits = w.Permits
		c.TotalPermits = w.TotalPermits
		parts[1+i] = c
	}
	return parts
}

// Part returns the result for the i-th lock of the call.
func (r Return) Part(i int) Return {
	and := r.AdditionalGrants.Items()
	r.AdditionalGrants = ""
	if i > 0 && i <= len(and) {
		r.Token, r.Floor = and[i-1].Token, and[i-1].Floor
	}
	return r
}

// Grants returns the grants in a response, ordered by path.
func (r Result) Grants() []Grant { return append([]Grant{r.Grant}, r.AdditionalGrants.Items()...) }
