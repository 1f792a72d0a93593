package redis

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

const (
	// commandTimeout is how long a command may wait for a leader or for CPU time.
	commandTimeout = serve.RetryTimeout
	// minAttemptTimeout is the minimum timeout for an attempt. An attempt that has not been sent within
	// half this time is dropped.
	minAttemptTimeout = time.Second
	// maxConnsPerCaller limits the number of connections that use one sharedCaller. A serve.Caller
	// allows twice as many concurrent reads.
	maxConnsPerCaller = 128
)

// sharedCaller is a serve.Caller shared by connections with the same credentials and host. A
// follower relays their requests over one stream, so that they share packets.
type sharedCaller struct {
	peer           transport.Peer
	pipelineWindow *pipelineWindow
	// refCount is the number of connections. The caller is closed when it drops to zero. It is guarded
	// by callerPool.mu.
	refCount int

	// mu guards caller, which is nil until the first request.
	mu     sync.Mutex
	caller *serve.Caller
}

// callerPool tracks each peer's newest sharedCaller and each principal's pipeline window.
type callerPool struct {
	mu                 sync.Mutex
	callersByPeer      map[transport.Peer]*sharedCaller
	windowsByPrincipal map[string]*pipelineWindow
}

// acquire assigns a sharedCaller to a new connection from peer. It must be passed to release.
func (p *callerPool) acquire(peer transport.Peer) *sharedCaller {
	peer.Address = hostWithoutPort(peer.Address)
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.callersByPeer[peer]
	if l == nil || l.refCount == maxConnsPerCaller {
		if p.windowsByPrincipal[peer.Principal] == nil {
			p.windowsByPrincipal[peer.Principal] = &pipelineWindow{txnSemaphore: make(chan struct{}, pipelineWindowSize)}
		}
		l = &sharedCaller{peer: peer, pipelineWindow: p.windowsByPrincipal[peer.Principal]}
		l.pipelineWindow.refCount++
		p.callersByPeer[peer] = l
	}
	l.refCount++
	return l
}

func (p *callerPool) release(l *sharedCaller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.refCount--
	if l.refCount > 0 {
		return
	}
	if p.callersByPeer[l.peer] == l {
		delete(p.callersByPeer, l.peer)
	}
	l.pipelineWindow.refCount--
	if l.pipelineWindow.refCount == 0 {
		delete(p.windowsByPrincipal, l.peer.Principal)
	}
	if l.caller != nil {
		l.caller.Close()
	}
}

// activeCaller creates a new caller if the previous one was closed, for example by a leader change.
func (c *sharedCaller) activeCaller(node Node) (*serve.Caller, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.caller == nil || c.caller.IsClosed() {
		next, err := node.AdmitGatewayClient(c.peer)
		if err != nil {
			return nil, err
		}
		next.IgnoreEvents()
		next.SetQueueTimeout(minAttemptTimeout / 2)
		c.caller = next
	}
	return c.caller, nil
}

// requestSender sends a connection's requests over a sharedCaller, one at a time. It reuses the same context
// and timeout timer across requests.
//
// Invariant: ctx, cancel and timeoutTimer are valid only while caller is not nil. The timer is
// stopped between requests.
type requestSender struct {
	sharedCaller *sharedCaller
	caller       *serve.Caller
	ctx          context.Context //nolint:containedctx // see above
	cancel       context.CancelFunc
	timeoutTimer clockwork.Timer
}

func (r *requestSender) close() {
	if r.caller != nil {
		r.cancel()
		r.caller = nil
	}
}

// send calls serve.HandleRequest. It returns context.Canceled if the request times out.
func (r *requestSender) send(s *Server, f *lockstepv1.ClientFrame, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	left := max(s.clocks.Mono.Until(deadline), minAttemptTimeout)
	if r.caller != nil && !r.caller.IsClosed() {
		r.timeoutTimer.Reset(left)
	} else {
		r.close()
		caller, err := r.sharedCaller.activeCaller(s.node)
		if err != nil {
			return nil, err
		}
		r.ctx, r.cancel = caller.Context(context.Background())
		r.caller, r.timeoutTimer = caller, s.clocks.Mono.AfterFunc(left, r.cancel)
	}
	response, err := serve.HandleRequest(r.ctx, r.caller, f)
	if !r.timeoutTimer.Stop() {
		r.close()
	}
	return response, err
}

// extraRetryableCodes lists additional codes that the gateway retries, because most Redis clients would not.
var extraRetryableCodes = []lockstepv1.Code{lockstepv1.Code_CODE_NO_QUORUM, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED}

// sendRequest sends a request and returns the response or a client-facing error. It retries on leader changes
// and quota errors until the deadline. changes is true if the request modifies keys.
func (c *conn) sendRequest(f *lockstepv1.ClientFrame, changes bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	if c.pipelineErr != nil {
		return nil, c.pipelineErr
	}
	retry := serve.RetryPolicy{Clock: c.server.clocks.Mono, Deadline: deadline, ExtraRetryCodes: extraRetryableCodes, ReadOnly: !changes}
	response, err := retry.Do(context.Background(), func(inDoubt bool) (*lockstepv1.NodeFrame, error) {
		if inDoubt {
			f.GetChangeKeys().IsRetry = true
		}
		return c.login.sender.send(c.server, f, deadline)
	})
	if err == nil {
		c.addCPUCredit(len(response.GetKeys().GetKeys()))
		return response, nil
	}
	doubtErr, inDoubt := errors.AsType[*serve.InDoubtError](err)
	if inDoubt {
		err = doubtErr.LastErr
	}
	rejection, rejected := errors.AsType[*serve.RejectionError](err)
	if !rejected { // the rest of the pipeline would fail in the same way
		c.pipelineErr = c.notExecutedError(err, retry.IsRetryable(err))
	} else if rejection.Rejection.GetReason() == lockstepv1.Reason_REASON_MOVED {
		c.pipelineErr = rejectionToError(rejection.Rejection)
	}
	switch {
	case inDoubt:
		return nil, fmt.Errorf("%w: %s", errUnknownOutcome, formatNodeError(err))
	case rejected:
		return nil, rejectionToError(rejection.Rejection)
	default:
		return nil, c.pipelineErr
	}
}

// notExecutedError returns the error for commands that were not executed because of err.
func (c *conn) notExecutedError(err error, retryable bool) error {
	switch p := serve.ProblemOf(err); {
	case p.GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
		return &limitError{p.GetDetail(), time.Duration(p.GetRetryAfterNs())}
	case p.GetCode() == lockstepv1.Code_CODE_INVALID, p.GetCode() == lockstepv1.Code_CODE_INCOMPATIBLE_VERSION:
		return fmt.Errorf("ERR %s", p.GetDetail())
	case retryable:
		return fmt.Errorf("%w: %s", errNoLeader, formatNodeError(err))
	default:
		return c.handleLoginError("NOAUTH", err)
	}
}

func formatNodeError(err error) string {
	if rejection, rejected := errors.AsType[*serve.RejectionError](err); rejected {
		return rejection.Error()
	}
	if p := serve.ProblemOf(err); p != nil && p.GetCode() != lockstepv1.Code_CODE_UNKNOWN_OUTCOME {
		return p.GetDetail()
	}
	return errLeaderTimeout.Error()
}
