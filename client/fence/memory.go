package fence

import (
	"context"
	"sync"

	"lockstep/client"
)

// Memory is an in-memory Store. Its floors are lost on restart, so it is only suitable for tests and
// for resources that do not outlive the process. The zero value is ready to use.
type Memory struct {
	mu               sync.Mutex
	floorsByResource map[string]client.Token
}

var _ Store = (*Memory)(nil)

// Raise implements Store. It only fails if ctx is done.
func (m *Memory) Raise(ctx context.Context, resource string, floor client.Token) (client.Token, error) {
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.floorsByResource == nil {
		m.floorsByResource = make(map[string]client.Token)
	}
	highest := max(m.floorsByResource[resource], floor)
	m.floorsByResource[resource] = highest
	return highest, nil
}
