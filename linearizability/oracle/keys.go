package oracle

import (
	"cmp"

	"lockstep/linearizability/history"
)

// keyLeases has the lease of each key in the log, by token. A Redis client knows only the token.
type keyLeases map[uint64]uint64

func keysOf(log *history.Log) keyLeases {
	keys := keyLeases{}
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

// complete returns the log's name of a grant that a client has named.
func (keys keyLeases) complete(g grantID) grantID {
	g.Session = cmp.Or(g.Session, keys[g.Token])
	return g
}

// floorOf returns the floor with which the holder of a grant acts. That of a key excludes all lower tokens.
func (keys keyLeases) floorOf(granted history.Change) uint64 {
	if keys[granted.Token] != 0 {
		return granted.Token - 1
	}
	return granted.Floor
}
