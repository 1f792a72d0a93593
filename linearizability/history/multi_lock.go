package history

// TokenAndFloor holds the fencing token and floor that an acquire call returned for one lock.
type TokenAndFloor struct {
	Token uint64 `json:"token,string"`
	Floor uint64 `json:"floor,string"`
}

// SplitByLock splits a multi-lock call into one call per lock, sorted by path. Return.ForLock returns the
// corresponding results.
func (c Call) SplitByLock() []Call {
	additional := c.AdditionalLocks.Items()
	c.AdditionalLocks = ""
	calls := make([]Call, 1+len(additional))
	calls[0] = c
	for i, lock := range additional {
		c.Path = lock.Path
		c.Mode = lock.Mode
		c.Permits = lock.Permits
		c.TotalPermits = lock.TotalPermits
		calls[1+i] = c
	}
	return calls
}

// ForLock returns the result for the i-th lock of the call.
func (r Return) ForLock(i int) Return {
	additional := r.AdditionalGrants.Items()
	r.AdditionalGrants = ""
	if i > 0 && i <= len(additional) {
		r.Token, r.Floor = additional[i-1].Token, additional[i-1].Floor
	}
	return r
}

// Grants returns the grants in a response, ordered by path.
func (r Result) Grants() []Grant { return append([]Grant{r.Grant}, r.AdditionalGrants.Items()...) }
