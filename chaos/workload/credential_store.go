package workload

import (
	"sync"

	"lockstep/internal/clientapi"
)

// CredentialStore is where workers publish their sessions and lease secrets for other workers. It outlives
// all client processes. Its methods are safe for concurrent use.
type CredentialStore interface {
	// Publish stores the session of a worker, such as "c1/w2", and replaces its previous one.
	Publish(worker string, c clientapi.SessionCredential)
	// Find returns the session that a worker published last.
	Find(worker string) (clientapi.SessionCredential, bool)
}

// MemoryCredentialStore is an in-memory CredentialStore. The zero value is ready to use.
type MemoryCredentialStore struct {
	mu             sync.Mutex
	latestByWorker map[string]clientapi.SessionCredential
}

var _ CredentialStore = (*MemoryCredentialStore)(nil)

// Publish implements CredentialStore.
func (m *MemoryCredentialStore) Publish(worker string, c clientapi.SessionCredential) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latestByWorker == nil {
		m.latestByWorker = make(map[string]clientapi.SessionCredential)
	}
	m.latestByWorker[worker] = c
}

// Find implements CredentialStore.
func (m *MemoryCredentialStore) Find(worker string) (clientapi.SessionCredential, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, found := m.latestByWorker[worker]
	return c, found
}
