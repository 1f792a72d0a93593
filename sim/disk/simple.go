package disk

import (
	"math/rand/v2"
	"slices"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
)

// simple is a disk of the simple depth. It stores log entries, values and snapshots instead of
// files. It keeps two images, the visible and the durable one, and the changes between them.
type simple struct {
	*device
	seen, durable *memstore.Image
	// unsynced lists the changes since the last sync, in order. Each occupies its own place on the
	// disk, and is unsynced until a sync of its part ends.
	unsynced []memstore.Change
}

var _ medium = (*simple)(nil)

func newSimple(dev *device) *simple {
	dev.used = 0
	return &simple{device: dev, seen: memstore.NewImage(), durable: memstore.NewImage()}
}

// open makes the changes of a killed process durable, because the new process builds on what it
// reads.
func (s *simple) open(l *Life, _ Process) (lifeStores, error) {
	err := s.sync(l, func() {
		s.durable = s.seen.Clone()
		s.unsynced = nil
	}, func() {})
	if err != nil {
		return lifeStores{}, err
	}
	one := memstore.On(&simpleLife{simple: s, life: l})
	return lifeStores{
		Stores: raftwire.Stores{Log: one, Stable: one, Snapshots: one},
		close:  func() error { return nil },
	}, nil
}

// partOf returns the part of the data that a change belongs to.
func partOf(c memstore.Change) Part {
	switch c.(type) {
	case *memstore.Set:
		return PartStable
	case *memstore.Publish:
		return PartSnapshots
	default:
		return PartLog
	}
}

// persist makes a change durable. It does nothing if entries are missing before those of the change
// because an earlier sync failed. A process that reads the log stops at such a gap.
func (s *simple) persist(c memstore.Change) { _ = c.Apply(s.durable) }

// flush makes c and all earlier changes of the same part durable.
func (s *simple) flush(l *Life, c memstore.Change) error {
	return s.sync(l,
		func() { s.settle(c, s.persist) },
		func() {
			s.settle(c, func(c memstore.Change) {
				if kept := tear(c, s.chance); kept != nil {
					s.persist(kept)
				}
			})
		})
}

// settle removes the changes covered by a sync of c from the unsynced ones, and calls with for each.
func (s *simple) settle(c memstore.Change, with func(c memstore.Change)) {
	at := slices.Index(s.unsynced, c)
	if at < 0 {
		return // another sync that covers c ended first
	}
	left := make([]memstore.Change, 0, len(s.unsynced))
	for i, u := range s.unsynced {
		if i <= at && partOf(u) == partOf(c) {
			with(u)
		} else {
			left = append(left, u)
		}
	}
	s.unsynced = left
}

func (s *simple) crash(how Crash) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Crashes++
	switch how {
	case CrashKeeps:
		s.stats.Survived += uint64(len(s.unsynced))
	case CrashTears:
		s.tear()
		s.forget()
	case CrashLoses:
		s.stats.Lost += uint64(len(s.unsynced))
		s.forget()
	}
	s.used = s.seen.Size()
}

// forget resets the visible image to the durable one.
func (s *simple) forget() {
	s.seen, s.unsynced = s.durable.Clone(), nil
}

// tear randomly decides which unsynced changes survive. The log ends with the first change that did
// not survive whole.
func (s *simple) tear() {
	logEnded := false
	for _, c := range s.unsynced {
		kept := tear(c, s.chance)
		if partOf(c) == PartLog {
			if logEnded {
				kept = nil
			}
			logEnded = logEnded || kept != c
		}
		switch kept {
		case nil:
			s.stats.Lost++
			continue
		case c:
			s.stats.Survived++
		default:
			s.stats.Torn++
		}
		s.persist(kept)
	}
}

// tear returns the random part of a change that a crash leaves: all of it, some of it, or nil. Some
// of an append is its first entries, because recovery drops torn ones.
func tear(c memstore.Change, chance *rand.Rand) memstore.Change {
	parts := 1
	batch, appends := c.(*memstore.Append)
	if appends {
		parts = len(batch.Entries)
	}
	switch n := chance.IntN(parts + 1); n {
	case 0:
		return nil
	case parts:
		return c
	default:
		return &memstore.Append{Entries: batch.Entries[:n]}
	}
}
