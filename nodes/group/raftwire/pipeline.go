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
	_ raft.AppendPipeline = (*pipeline)(nil)
	_ raft.AppendFuture   = (*appendFuture)(nil)
)

// AppendEntriesPipeline opens a stream on which the leader sends appends without waiting for
// earlier responses.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	out, err := t.open(string(id), transport.PurposeRaft, t.cfg.CallTimeout)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		t: t, out: out, failed: make(chan struct{}),
		flight: make(chan *appendFuture, pipelineDepth),
		ready:  make(chan raft.AppendFuture, pipelineDepth),
	}
	p.life, p.end = context.WithCancelCause(t.life)
	context.AfterFunc(p.life, out.Stream.Reset)
	go p.receive()
	return p, nil
}

// pipeline sends requests on Raft's goroutine and reads responses on a separate one. Closing it resets
// the stream, so that outstanding requests are not delivered later.
type pipeline struct {
	t   *Transport
	out *peers.Outbound
	// flight holds the in-flight requests in send order.
	flight chan *appendFuture
	ready  chan raft.AppendFuture
	// failed is closed when a request fails.
	failed chan struct{}
	life   context.Context
	end    context.CancelCauseFunc
	frame  []byte
	// known is a commit index that the follower has confirmed, or 0; see waitWhileIdle.
	known atomic.Uint64
}

var errPipelineClosed = errors.New("raftwire: pipeline closed")

// dropPause is how long AppendEntries sleeps when it drops a request. This keeps Raft from retrying in
// a busy loop during a leadership transfer.
const dropPause = time.Millisecond

// AppendEntries sends a request. It blocks while the pipeline is full or idle.
//
// Stream errors are reported through Consumer instead of being returned. This avoids a data race: on
// an error, Raft logs the member without locking it (hashicorp/raft v1.8.0, replication.go:521), and a
// disk ID change may be writing to it.
func (p *pipeline) AppendEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.t.fillAppend(p.out.Node, request)
	f := &appendFuture{start: p.t.clock.Now(), request: counted(request), response: response, done: make(chan struct{})}
	if p.t.hasLeft(request.Term) {
		p.t.clock.Sleep(dropPause)
		return f, nil
	}
	if p.waitWhileIdle(request) {
		return f, nil
	}
	select {
	case p.flight <- f:
	case <-p.failed:
		return f, nil
	case <-p.life.Done():
		return nil, context.Cause(p.life)
	}
	p.frame = endFrame(encodeAppend(beginFrame(p.frame[:0]), request))
	if err := write(p.out.Stream, p.frame, f.start.Add(p.t.cfg.AppendTimeout)); err != nil {
		p.out.Stream.Reset() // the receive goroutine reports the failure
	}
	return f, nil
}

// counted returns the request to report back to Raft with the response. Raft ignores a successful
// empty append, even though it proves that the follower has the previous entry. If that entry is still
// uncommitted, counted makes the append appear to contain it (rule U15).
func counted(request *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	if len(request.Entries) > 0 || request.PrevLogEntry <= request.LeaderCommitIndex {
		return request
	}
	again := *request
	again.PrevLogEntry, again.Entries = request.PrevLogEntry-1, []*raft.Log{{Index: request.PrevLogEntry}}
	return &again
}

// receive resolves the futures in order until the first error.
func (p *pipeline) receive() {
	for {
		select {
		case f := <-p.flight:
			err := p.await(f)
			f.resolve(err)
			select {
			case p.ready <- f:
			case <-p.life.Done():
				return
			}
			if err != nil {
				close(p.failed)
				p.out.Stream.Reset()
				return
			}
		case <-p.life.Done():
			return
		}
	}
}

func (p *pipeline) await(f *appendFuture) error {
	frame, err := read(p.out, f.start.Add(p.t.cfg.AppendTimeout))
	if err != nil {
		return fmt.Errorf("raftwire: append to %s: %w", p.out.Node, err)
	}
	if err := p.t.decode(frame, p.out.Node, f.response); err != nil {
		return err
	}
	p.t.appendLimits.recordResponse(p.out.Node, p.t.clock.Since(f.start), p.t.cfg.AppendTimeout)
	p.t.stored(p.out.Node, f.request, f.response)
	p.responded(f)
	return nil
}

// Consumer returns the channel of completed requests. Nothing is delivered after the first failure.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.ready }

// Close closes the pipeline and abandons in-flight requests.
func (p *pipeline) Close() error {
	p.end(errPipelineClosed)
	return nil
}

// appendFuture tracks an in-flight append request.
type appendFuture struct {
	start    time.Time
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
func (f *appendFuture) Start() time.Time { return f.start }

// Request returns the request.
func (f *appendFuture) Request() *raft.AppendEntriesRequest { return f.request }

// Response returns the response. It is valid after Error has returned nil.
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.response }
