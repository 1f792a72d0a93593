package replica

import (
	"slices"
	"time"

	"lockstep/engine"
)

const (
	// DigestInterval is how often, in log time, a replica records a state digest. It does so after the
	// first entry of each interval, so all replicas pick the same entries.
	DigestInterval = engine.LogTime(5 * time.Second)
	// MaxRetainedDigests is the number of digests retained, enough to compare with a replica that
	// is two minutes behind.
	MaxRetainedDigests = 24
)

// Digest is a hash of the engine's state at a log index.
type Digest struct {
	Index uint64
	Sum   uint64
}

// LastDigest returns the last recorded digest, or the zero Digest.
func (r *Replica) LastDigest() Digest {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if len(r.digests) == 0 {
		return Digest{}
	}
	return r.digests[len(r.digests)-1]
}

// Digests returns the recorded digests, oldest first, followed by a digest of the current state. Busy
// replicas can be compared by their recorded digests, and idle ones by the current one. The call
// blocks Apply while it hashes the records changed since the last digest.
func (r *Replica) Digests() []Digest {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append(slices.Clone(r.digests), r.currentDigest())
}

func (r *Replica) currentDigest() Digest {
	return Digest{Index: r.engine.Index(), Sum: r.engine.Digest()}
}

// recordDigestIfDue records a digest if the entry just applied is the first in its DigestInterval. before is
// the log time of the previous entry.
func (r *Replica) recordDigestIfDue(before engine.LogTime) {
	if before/DigestInterval == r.engine.Time()/DigestInterval {
		return
	}
	if len(r.digests) == MaxRetainedDigests {
		r.digests = slices.Delete(r.digests, 0, 1)
	}
	r.digests = append(r.digests, r.currentDigest())
}
