package raftwire

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/nodes/peers"
	"lockstep/transport"
)

var (
	_ raft.AppendPipeline = (*appendPipeline)(nil)
	_ raft.AppendFuture   = (*appendFuture)(nil)
)

// AppendEntriesPipeline opens a stream on which the leader sends appends without waiting for
// earlier responses.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	out, err := t.openStream(string(id), transport.PurposeRaft, t.cfg.CallTimeout)
	if err != nil {
		return nil, err
	}
	p := &appendPipeline{
		transport: t, outbound: out, failedCh: make(chan struct{}),
		inFlight:    make(chan *appendFuture, pipelineDepth),
		completedCh: make(chan raft.AppendFuture, pipelineDepth),
	}
	p.ctx, p.cancel = context.WithCancelCause(t.ctx)
	context.AfterFunc(p.ctx, out.Stream.Reset)
	go p.receiveResponses()
	return p, nil
}

// appendPipeline sends requests on Raft's goroutine and reads responses on a separate one. Closing it resets
// the stream, so that outstanding requests are not delivered later.
type appendPipeline struct {
	transport *Transport
	outbound  *peers.OutboundStream
	// inFlight holds the in-flight requests in send order.
	inFlight    chan *appendFuture
	completedCh chan raft.AppendFuture
	// failedCh is closed when a request fails.
	failedCh chan struct{}
	ctx      context.Context
	cancel   context.CancelCauseFunc
	frameBuf []byte
	// ackedCommitIndex is a commit index that the follower has confirmed, or 0; see waitWhileIdle.
	ackedCommitIndex atomic.Uint64
}

var errPipelineClosed = errors.New("raftwire: pipeline closed")

// droppedRequestDelay is how long AppendEntries sleeps when it drops a request. This keeps Raft from retrying in
// a busy loop during a leadership transfer.
const droppedRequestDelay = time.Millisecond

// AppendEntries sends a request. It blocks while the pipeline is full or idle.
//
// Stream errors are reported through Consumer instead of being returned. This avoids a data race: on
// an error, Raft logs the member without locking it (hashicorp/raft v1.8.0, replication.go:521), and a
// disk ID change may be writing to it.
func (p *appendPipeline) AppendEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture,
	error,
) {
	p.transport.addEntriesToAppend(p.outbound.Node, request)
	f := &appendFuture{
		sentAt: p.transport.clock.Now(), request: requestToReportAsAcked(request), response: response, done: make(chan struct{}),
	}
	if p.transport.isLeaderTermOver(request.Term) {
		p.transport.clock.Sleep(droppedRequestDelay)
		return f, nil
	}
	if p.waitWhileIdle(request) {
		return f, nil
	}
	select {
	case p.inFlight <- f:
	case <-p.failedCh:
		return f, nil
	case <-p.ctx.Done():
		return nil, context.Cause(p.ctx)
	}
	p.frameBuf = endFrame(encodeAppend(beginFrame(p.frameBuf[:0]), request))
	if err := writeFrame(p.outbound.Stream, p.frameBuf, f.sentAt.Add(p.transport.cfg.AppendTimeout)); err != nil {
		p.outbound.Stream.Reset() // the receive goroutine reports the failure
	}
	return f, nil
}

// requestToReportAsAcked returns the request to report back to Raft with the response. Raft ignores a successful
// empty append, even though it proves that the follower has the previous entry. If that entry is still
// uncommitted, requestToReportAsAcked makes the append appear to contain it (rule U15).
func requestToReportAsAcked(request *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	if len(request.Entries) > 0 || request.PrevLogEntry <= request.LeaderCommitIndex {
		return request
	}
	rewritten := *request
	rewritten.PrevLogEntry, rewritten.Entries = request.PrevLogEntry-1, []*raft.Log{{Index: request.PrevLogEntry}}
	return &rewritten
}

// receiveResponses resolves the futures in order until the first error.
func (p *appendPipeline) receiveResponses() {
	for {
		select {
		case f := <-p.inFlight:
			err := p.awaitResponse(f)
			f.resolve(err)
			select {
			case p.completedCh <- f:
			case <-p.ctx.Done():
				return
			}
			if err != nil {
				close(p.failedCh)
				p.outbound.Stream.Reset()
				return
			}
		case <-p.ctx.Done():
			return
		}
	}
}

func (p *appendPipeline) awaitResponse(f *appendFuture) error {
	frame, err := readFrame(p.outbound, f.sentAt.Add(p.transport.cfg.AppendTimeout))
	if err != nil {
		return fmt.Errorf("raftwire: append to %s: %w", p.outbound.Node, err)
	}
	if err := p.transport.decodeResponse(frame, p.outbound.Node, f.response); err != nil {
		return err
	}
	p.transport.appendSizeLimiter.recordResponse(p.outbound.Node, p.transport.clock.Since(f.sentAt), p.transport.cfg.AppendTimeout)
	p.transport.handleAppendResponse(p.outbound.Node, f.request, f.response)
	p.allowIdleIfCaughtUp(f)
	return nil
}

// Consumer returns the channel of completed requests. Nothing is delivered after the first failure.
func (p *appendPipeline) Consumer() <-chan raft.AppendFuture { return p.completedCh }

// Close closes the pipeline and abandons in-flight requests.
func (p *appendPipeline) Close() error {
	p.cancel(errPipelineClosed)
	return nil
}

type appendFuture struct {
	sentAt   time.Time
	request  *raft.AppendEntriesRequest
	response *raft.AppendEntriesResponse
	done     chan struct{}
	err      error
}

func (f *appendFuture) resolve(err error) {
	if err != nil {
		// Raft reads the response without checking the error first.
		*f.response = raft.AppendEntriesResponse{}
	}
	f.err = err
	close(f.done)
}

// Error blocks until the request completes and returns its error, if any.
func (f *appendFuture) Error() error {
	<-f.done
	return f.err
}

// Start returns the time at which the request was sent.
func (f *appendFuture) Start() time.Time { return f.sentAt }

// Request returns the request.
func (f *appendFuture) Request() *raft.AppendEntriesRequest { return f.request }

// Response returns the response. It is valid after Error has returned nil.
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.response }
