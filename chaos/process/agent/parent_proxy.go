//go:build unix

package agent

import (
	"context"
	"sync"

	"lockstep/chaos/workload"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

// parentProxy is a proxy for the shared state in the parent process.
type parentProxy struct {
	output *lineWriter

	mu            sync.Mutex
	lastRequestID uint64
	pendingByID   map[uint64]chan Response
}

var _ workload.CredentialStore = (*parentProxy)(nil)

func newParentProxy(output *lineWriter) *parentProxy {
	return &parentProxy{output: output, pendingByID: map[uint64]chan Response{}}
}

// roundTrip sends a request and waits for the response.
func (s *parentProxy) roundTrip(ctx context.Context, req Request) (Response, error) {
	responseCh := make(chan Response, 1)
	s.mu.Lock()
	s.lastRequestID++
	req.ID = s.lastRequestID
	s.pendingByID[req.ID] = responseCh
	s.mu.Unlock()
	s.output.sendRequest(req)
	select {
	case resp := <-responseCh:
		return resp, nil
	case <-ctx.Done():
		return Response{}, context.Cause(ctx)
	}
}

// deliverResponse delivers a response to the waiting caller.
func (s *parentProxy) deliverResponse(resp Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if responseCh := s.pendingByID[resp.ID]; responseCh != nil {
		responseCh <- resp
		delete(s.pendingByID, resp.ID)
	}
}

// Publish implements workload.CredentialStore.
func (s *parentProxy) Publish(worker string, c clientapi.SessionCredential) {
	_, _ = s.roundTrip(context.Background(), Request{PublishSession: &PublishedSession{worker, c}}) // cannot fail without cancellation
}

// Find implements workload.CredentialStore.
func (s *parentProxy) Find(worker string) (clientapi.SessionCredential, bool) {
	resp, err := s.roundTrip(context.Background(), Request{FindSession: worker})
	return resp.Credential, err == nil && resp.SessionFound
}

// WriteResource implements workload.WriteFunc. It sends the write and then notifies the parent if the grant is still valid.
func (s *parentProxy) WriteResource(ctx context.Context, write history.ResourceWrite, stillValid func() bool) error {
	valid := write.GrantValid
	write.GrantValid = false
	resp, err := s.roundTrip(ctx, Request{ResourceWrite: &write})
	if err != nil {
		return err
	}
	if valid && stillValid() {
		s.output.sendRequest(Request{ID: resp.ID, GrantStillValid: true})
	}
	return nil
}
