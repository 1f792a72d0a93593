package oracle

import (
	"cmp"

	"lockstep/linearizability/history"
)

// keyLeaseIDs maps Redis key tokens to lease IDs, which Redis clients never see.
type keyLeaseIDs map[uint64]uint64

func collectKeyLeaseIDs(log *history.Log) keyLeaseIDs {
	keys := keyLeaseIDs{}
	for _, l := range log.Lines {
		e, _ := l.Event.(history.Entry)
		for _, r := range e.Results {
			for _, k := range r.Keys.Items() {
				for _, c := range e.Changes {
					if k.Created && c.Kind == history.ChangeGranted && c.Token == k.Token {
						keys[c.Token] = c.Session
					}
				}
			}
		}
	}
	return keys
}

// withLeaseID fills in the lease ID if g refers to a Redis key.
func (keys keyLeaseIDs) withLeaseID(g grantID) grantID {
	g.Session = cmp.Or(g.Session, keys[g.Token])
	return g
}

// holderFencingFloor returns the floor that a holder presents to a resource. For Redis keys, this
// is the token minus one.
func (keys keyLeaseIDs) holderFencingFloor(granted history.Change) uint64 {
	if keys[granted.Token] != 0 {
		return granted.Token - 1
	}
	return granted.Floor
}
