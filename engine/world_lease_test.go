package engine

import "pgregory.net/rapid"

// leaseOne generates a new lease request, or retries, extends or releases a recent lease.
func (w *world) leaseOne(t *rapid.T) Command {
	if len(w.leases) == 0 || pick(t, 5, "new lease") < 2 {
		a := w.acquireOne(t).(*Acquire)
		c := AcquireLease{
			SecretHash: hashOf(len(w.leases)), Principal: oneOf(t, []string{"p", "p", "q", "r"}, "principal"),
			Path: a.Path, Mode: a.Mode, Permits: a.Permits, TotalPermits: a.TotalPermits, AdditionalLocks: a.AdditionalLocks,
			Wait: a.Wait, Priority: a.Priority, LockDelay: a.LockDelay,
			CheckVersion: pick(t, 5, "checked") == 0,
		}
		if pick(t, 12, "without end") != 11 {
			c.Hold = w.span(t)
		}
		if c.Mode == Exclusive {
			c.Data = "val"[:pick(t, 4, "bytes")]
		}
		w.leases = append(w.leases, c)
		if pick(t, 10, "late") != 9 {
			return &c
		}
	}
	c := oneOf(t, w.leases[max(0, len(w.leases)-3):], "lease")
	if pick(t, 6, "passed on") == 5 {
		c.Principal = "q"
	}
	path := oneOf(t, []string{"", c.Path, c.Path, "/d"}, "condition")
	adopter := oneOf(t, []uint64{0, 0, 1, 2}, "adopter")
	switch pick(t, 4, "what") {
	case 0:
		return &ExtendLease{
			SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Hold: w.span(t), Nonce: uint64(pick(t, 3, "nonce")), Adopter: adopter,
		}
	case 1:
		return &ReleaseLease{SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Adopter: adopter}
	default:
		return &c
	}
}
