package disk

import "lockstep/nodes/group/raftwire/memstore"

// simpleLife is a disk of the simple depth as seen by one process.
type simpleLife struct {
	*simple
	life *Life
}

var _ memstore.Disk = (*simpleLife)(nil)

// Ready waits for the end of a stall.
func (s *simpleLife) Ready() error { return s.calm(s.life) }

// Look calls look with the visible image.
func (s *simpleLife) Look(look func(i *memstore.Image)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	look(s.seen)
}

// Occupy takes or frees space.
func (s *simpleLife) Occupy(more int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.over() {
		return errEnded
	}
	return s.take(more)
}

// Sync takes the time of a sync. A crash removes unfinished snapshots, synced or not.
func (s *simpleLife) Sync() error { return s.sync(s.life, func() {}, func() {}) }

// Write makes a change visible, and returns when it is durable.
func (s *simpleLife) Write(c memstore.Change) error {
	if err := s.calm(s.life); err != nil {
		return err
	}
	if err := s.begin(c); err != nil {
		return err
	}
	return s.flush(s.life, c)
}

// begin makes a change visible if the disk has space for it.
func (s *simpleLife) begin(c memstore.Change) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.over() {
		return errEnded
	}
	more := c.Size(s.seen)
	if err := s.take(more); err != nil {
		return err
	}
	if err := c.Apply(s.seen); err != nil {
		s.used -= more
		return err
	}
	s.unsynced = append(s.unsynced, c)
	return nil
}
