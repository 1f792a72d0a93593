package replica

import (
	"slices"
	"time"

	"lockstep/engine"
)

const (
	// DigestInterval is a span of log time. A replica records its digest after the first entry of each span. Log time is in the
	// log, so all replicas choose the same entries.
	DigestInterval = engine.LogTime(5 * time.Second)
	// KeptDigests is the number of recorded digests. They suffice to compare with a replica that is two minutes behind.
	KeptDigests = 24
)

// Digest is the digest of the state at an index.
type Digest struct {
	Index uint64
	Sum   uint64
}

// Digest returns the last recorded digest, or the zero Digest.
func (r *Replica) Digest() Digest {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if len(r.digests) == 0 {
		return Digest{}
	}
	return r.digests[len(r.digests)-1]
}

// Digests returns the recorded digests, oldest first, and then that of the current state. Busy replicas have the former
// in common, and idle ones the latter. It delays entries while it encodes the records that have changed since the last digest.
func (r *Replica) Digests() []Digest {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append(slices.Clone(r.digests), r.currentDigest())
}

func (r *Replica) currentDigest() Digest {
	return Digest{Index: r.engine.Index(), Sum: r.engine.Digest()}
}

// noteDigest records the digest if it is due. before is the log time of the previous entry.
func (r *Replica) noteDigest(before engine.LogTime) {
	if before/DigestInterval == r.engine.Time()/DigestInterval {
		return
	}
	if len(r.digests) == KeptDigests {
		r.digests = slices.Delete(r.digests, 0, 1)
	}
	r.digests = append(r.digests, r.currentDigest())
}
