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

	mu             sync.Mutex
	lastRequestID  uint64
	responseChByID map[uint64]chan Response
}

var _ workload.CredentialStore = (*parentProxy)(nil)

func newParentProxy(output *lineWriter) *parentProxy {
	return &parentProxy{output: output, responseChByID: map[uint64]chan Response{}}
}

func (p *parentProxy) roundTrip(ctx context.Context, req Request) (Response, error) {
	responseCh := make(chan Response, 1)
	p.mu.Lock()
	p.lastRequestID++
	req.ID = p.lastRequestID
	p.responseChByID[req.ID] = responseCh
	p.mu.Unlock()
	p.output.sendRequest(req)
	select {
	case resp := <-responseCh:
		return resp, nil
	case <-ctx.Done():
		return Response{}, context.Cause(ctx)
	}
}

func (p *parentProxy) deliverResponse(resp Response) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if responseCh := p.responseChByID[resp.ID]; responseCh != nil {
		responseCh <- resp
		delete(p.responseChByID, resp.ID)
	}
}

// Publish implements workload.CredentialStore.
func (p *parentProxy) Publish(worker string, c clientapi.SessionCredential) {
	_, _ = p.roundTrip(context.Background(), Request{PublishSession: &PublishedSession{worker, c}}) // cannot fail without cancellation
}

// Find implements workload.CredentialStore.
func (p *parentProxy) Find(worker string) (clientapi.SessionCredential, bool) {
	resp, err := p.roundTrip(context.Background(), Request{FindSession: worker})
	return resp.Credential, err == nil && resp.SessionFound
}

// WriteResource implements workload.WriteFunc. It sends the write and then notifies the parent if
// the grant is still valid.
func (p *parentProxy) WriteResource(ctx context.Context, write history.ResourceWrite, stillValid func() bool) error {
	valid := write.GrantValid
	write.GrantValid = false
	resp, err := p.roundTrip(ctx, Request{ResourceWrite: &write})
	if err != nil {
		return err
	}
	if valid && stillValid() {
		p.output.sendRequest(Request{ID: resp.ID, GrantStillValid: true})
	}
	return nil
}
