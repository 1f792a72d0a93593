package workload

import (
	"sync"

	"lockstep/internal/clientapi"
)

// Board is where workers publish their sessions and lease secrets for other workers. It outlives
// all client processes. Its methods are safe for concurrent use.
type Board interface {
	// Publish stores the session of a worker, such as "c1/w2", and replaces its previous one.
	Publish(worker string, c clientapi.SessionCredential)
	// Find returns the session that a worker published last.
	Find(worker string) (clientapi.SessionCredential, bool)
}

// Memory is an in-memory Board. The zero value is ready to use.
type Memory struct {
	mu   sync.Mutex
	last map[string]clientapi.SessionCredential
}

var _ Board = (*Memory)(nil)

// Publish implements Board.
func (m *Memory) Publish(worker string, c clientapi.SessionCredential) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last == nil {
		m.last = make(map[string]clientapi.SessionCredential)
	}
	m.last[worker] = c
}

// Find implements Board.
func (m *Memory) Find(worker string) (clientapi.SessionCredential, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, found := m.last[worker]
	return c, found
}
