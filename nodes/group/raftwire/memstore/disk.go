package memstore

import "sync"

// Disk holds the Image of a Store.
type Disk interface {
	// Ready returns when the disk accepts calls.
	Ready() error
	// Look calls look with the visible image, which nobody else uses meanwhile.
	Look(look func(i *Image))
	// Occupy takes space for the bytes of an unfinished snapshot, or frees it if more is negative.
	Occupy(more int64) error
	// Sync returns when the bytes of unfinished snapshots are durable.
	Sync() error
	// Write makes a change visible, and returns when it is durable.
	Write(c Change) error
}

// memory is a Disk without limits or faults.
type memory struct {
	mu    sync.Mutex
	image *Image
}

func (*memory) Ready() error       { return nil }
func (*memory) Occupy(int64) error { return nil }
func (*memory) Sync() error        { return nil }

func (m *memory) Look(look func(i *Image)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	look(m.image)
}

func (m *memory) Write(c Change) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return c.Apply(m.image)
}
