//go:build unix

package agent

import (
	"context"
	"sync"

	"lockstep/chaos/workload"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

// shared is a proxy for the shared state in the parent process.
type shared struct {
	output *lineWriter

	mu      sync.Mutex
	last    uint64
	pending map[uint64]chan Response
}

var _ workload.Board = (*shared)(nil)

func newShared(p *lineWriter) *shared { return &shared{output: p, pending: map[uint64]chan Response{}} }

// ask sends a call and waits for the response.
func (s *shared) ask(ctx context.Context, call Request) (Response, error) {
	response := make(chan Response, 1)
	s.mu.Lock()
	s.last++
	call.ID = s.last
	s.pending[call.ID] = response
	s.mu.Unlock()
	s.output.sendRequest(call)
	select {
	case a := <-response:
		return a, nil
	case <-ctx.Done():
		return Response{}, context.Cause(ctx)
	}
}

// responded delivers a response to the waiting caller.
func (s *shared) responded(a Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if waits := s.pending[a.ID]; waits != nil {
		waits <- a
		delete(s.pending, a.ID)
	}
}

// Publish implements workload.Board.
func (s *shared) Publish(worker string, c clientapi.SessionCredential) {
	_, _ = s.ask(context.Background(), Request{PublishSession: &Session{worker, c}}) // cannot fail without cancellation
}

// Find implements workload.Board.
func (s *shared) Find(worker string) (clientapi.SessionCredential, bool) {
	a, err := s.ask(context.Background(), Request{FindSession: worker})
	return a.Credential, err == nil && a.Found
}

// Act implements workload.Act. It sends the write and then notifies the parent if the grant is still valid.
func (s *shared) Act(ctx context.Context, act history.ResourceWrite, still func() bool) error {
	valid := act.GrantValid
	act.GrantValid = false
	a, err := s.ask(ctx, Request{ResourceWrite: &act})
	if err != nil {
		return err
	}
	if valid && still() {
		s.output.sendRequest(Request{ID: a.ID, StillValid: true})
	}
	return nil
}
