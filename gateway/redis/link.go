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
	// responseTimeout is the minimum timeout for an attempt. An attempt that has not been sent within
	// half this time is dropped.
	responseTimeout = time.Second
	// maxConnsPerLink limits the number of connections that share a link. A serve.Caller allows twice as many concurrent reads.
	maxConnsPerLink = 128
)

// link is a serve.Caller shared by connections with the same credentials and host. A follower relays their requests over one
// stream, so that they share packets.
type link struct {
	peer   transport.Peer
	window *window
	// refs is the number of connections using the link. The caller is closed when it drops to zero. It
	// is guarded by links.mu.
	refs int

	// mu guards caller, which is nil until the first request.
	mu     sync.Mutex
	caller *serve.Caller
}

// links tracks each peer's newest link and each principal's window.
type links struct {
	mu      sync.Mutex
	byPeer  map[transport.Peer]*link
	windows map[string]*window
}

// join assigns a link to a new connection from peer. The link must be released with leave.
func (all *links) join(peer transport.Peer) *link {
	peer.Address = hostOf(peer.Address)
	all.mu.Lock()
	defer all.mu.Unlock()
	l := all.byPeer[peer]
	if l == nil || l.refs == maxConnsPerLink {
		if all.windows[peer.Principal] == nil {
			all.windows[peer.Principal] = &window{places: make(chan struct{}, windowSize)}
		}
		l = &link{peer: peer, window: all.windows[peer.Principal]}
		l.window.refs++
		all.byPeer[peer] = l
	}
	l.refs++
	return l
}

func (all *links) leave(l *link) {
	all.mu.Lock()
	defer all.mu.Unlock()
	l.refs--
	if l.refs > 0 {
		return
	}
	if all.byPeer[l.peer] == l {
		delete(all.byPeer, l.peer)
	}
	l.window.refs--
	if l.window.refs == 0 {
		delete(all.windows, l.peer.Principal)
	}
	if l.caller != nil {
		l.caller.Close()
	}
}

// open returns the link's caller. It creates a new caller if the previous one was closed, for example
// by a leader change.
func (l *link) open(node Node) (*serve.Caller, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.caller == nil || l.caller.IsClosed() {
		next, err := node.Admit(l.peer)
		if err != nil {
			return nil, err
		}
		next.IgnoreEvents()
		next.SetQueueTimeout(responseTimeout / 2)
		l.caller = next
	}
	return l.caller, nil
}

// requestSender sends a connection's requests over a link, one at a time. It reuses the same context
// and timeout timer across requests.
//
// Invariant: ctx, cancel and timer are valid only while caller is not nil. The timer is stopped between requests.
type requestSender struct {
	link   *link
	caller *serve.Caller
	ctx    context.Context //nolint:containedctx // see above
	cancel context.CancelFunc
	timer  clockwork.Timer
}

func (r *requestSender) close() {
	if r.caller != nil {
		r.cancel()
		r.caller = nil
	}
}

// send calls serve.Handle. It returns context.Canceled if the request times out.
func (r *requestSender) send(s *Server, f *lockstepv1.ClientFrame, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	left := max(s.clocks.Mono.Until(deadline), responseTimeout)
	if r.caller != nil && !r.caller.IsClosed() {
		r.timer.Reset(left)
	} else {
		r.close()
		caller, err := r.link.open(s.node)
		if err != nil {
			return nil, err
		}
		r.ctx, r.cancel = caller.Context(context.Background())
		r.caller, r.timer = caller, s.clocks.Mono.AfterFunc(left, r.cancel)
	}
	response, err := serve.Handle(r.ctx, r.caller, f)
	if !r.timer.Stop() {
		r.close()
	}
	return response, err
}

// alsoRetried lists additional codes that the gateway retries, because most Redis clients would not.
var alsoRetried = []lockstepv1.Code{lockstepv1.Code_CODE_NO_QUORUM, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED}

// ask sends a request and returns the response or a client-facing error. It retries on leader changes
// and quota errors until the deadline. changes is true if the request modifies keys.
func (c *conn) ask(f *lockstepv1.ClientFrame, changes bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	if c.pipelineErr != nil {
		return nil, c.pipelineErr
	}
	retry := serve.RetryPolicy{Clock: c.server.clocks.Mono, Deadline: deadline, ExtraRetryCodes: alsoRetried, ReadOnly: !changes}
	response, err := retry.Do(context.Background(), func(inDoubt bool) (*lockstepv1.NodeFrame, error) {
		if inDoubt {
			f.GetChangeKeys().IsRetry = true
		}
		return c.login.sender.send(c.server, f, deadline)
	})
	if err == nil {
		c.credit(len(response.GetKeys().GetKeys()))
		return response, nil
	}
	doubt, inDoubt := errors.AsType[*serve.InDoubtError](err)
	if inDoubt {
		err = doubt.LastErr
	}
	rejection, rejected := errors.AsType[*serve.RejectionError](err)
	if !rejected { // the rest of the pipeline would fail in the same way
		c.pipelineErr = c.notExecuted(err, retry.IsRetryable(err))
	} else if rejection.Rejection.GetReason() == lockstepv1.Reason_REASON_MOVED {
		c.pipelineErr = errRejected(rejection.Rejection)
	}
	switch {
	case inDoubt:
		return nil, fmt.Errorf("%w: %s", errInDoubt, causeOf(err))
	case rejected:
		return nil, errRejected(rejection.Rejection)
	default:
		return nil, c.pipelineErr
	}
}

// notExecuted returns the error for commands that were not executed because of err.
func (c *conn) notExecuted(err error, retryable bool) error {
	switch p := serve.ProblemOf(err); {
	case p.GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
		return &limitError{p.GetDetail(), time.Duration(p.GetRetryAfterNs())}
	case p.GetCode() == lockstepv1.Code_CODE_INVALID, p.GetCode() == lockstepv1.Code_CODE_INCOMPATIBLE_VERSION:
		return fmt.Errorf("ERR %s", p.GetDetail())
	case retryable:
		return fmt.Errorf("%w: %s", errNoLeader, causeOf(err))
	default:
		return c.notAdmitted("NOAUTH", err)
	}
}

// causeOf formats a node error for a Redis client.
func causeOf(err error) string {
	if rejection, rejected := errors.AsType[*serve.RejectionError](err); rejected {
		return rejection.Error()
	}
	if p := serve.ProblemOf(err); p != nil && p.GetCode() != lockstepv1.Code_CODE_UNKNOWN_OUTCOME {
		return p.GetDetail()
	}
	return errTimeout.Error()
}
