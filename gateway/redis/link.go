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
	// patience is how long a command waits for a leader, and repeatAfter the pause between its attempts.
	patience    = 2 * time.Second
	repeatAfter = 20 * time.Millisecond
	// perLink bounds the connections of a link. A caller may have twice as many reads in progress.
	perLink = 128
)

// link sends the requests of connections with the same credentials and the same host. A follower relays them in one stream, so
// that they share packets.
type link struct {
	peer transport.Peer
	// users is guarded by links.mu.
	users int

	mu     sync.Mutex
	caller *serve.Caller
}

// links holds the newest link of each peer.
type links struct {
	mu sync.Mutex
	of map[transport.Peer]*link
}

func (all *links) join(peer transport.Peer) *link {
	peer.Address = hostOf(peer.Address)
	all.mu.Lock()
	defer all.mu.Unlock()
	l := all.of[peer]
	if l == nil || l.users == perLink {
		l = &link{peer: peer}
		all.of[peer] = l
	}
	l.users++
	return l
}

func (all *links) leave(l *link) {
	all.mu.Lock()
	defer all.mu.Unlock()
	l.users--
	if l.users > 0 {
		return
	}
	if all.of[l.peer] == l {
		delete(all.of, l.peer)
	}
	if l.caller != nil {
		l.caller.Close()
	}
}

// open returns the link's caller. It replaces one that has ended, as all do when the leader changes.
func (l *link) open(node Node) (*serve.Caller, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.caller == nil || l.caller.Ended() {
		next, err := node.Admit(l.peer)
		if err != nil {
			return nil, err
		}
		next.IgnoreEvents()
		l.caller = next
	}
	return l.caller, nil
}

// road is one connection's use of a link. Its requests reuse the context and the timer that ends it.
type road struct {
	link   *link
	caller *serve.Caller
	ctx    context.Context //nolint:containedctx // see above
	cancel context.CancelFunc
	timer  clockwork.Timer
}

func (r *road) close() {
	if r.caller != nil {
		r.cancel()
		r.caller = nil
	}
}

// send is serve.Handle with a deadline, after which it returns errLate.
func (r *road) send(s *Server, f *lockstepv1.ClientFrame, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	left := max(s.clocks.Mono.Until(deadline), repeatAfter)
	if r.caller != nil && !r.caller.Ended() {
		r.timer.Reset(left)
	} else {
		r.close()
		caller, err := r.link.open(s.node)
		if err != nil {
			return nil, err
		}
		r.ctx, r.cancel = caller.Within(context.Background())
		r.caller, r.timer = caller, s.clocks.Mono.AfterFunc(left, r.cancel)
	}
	answer, err := serve.Handle(r.ctx, r.caller, f)
	if !r.timer.Stop() {
		r.close()
	}
	if errors.Is(err, context.Canceled) {
		err = errLate
	}
	return answer, err
}

// ask returns the answer to a request, or the error for the client. Until the deadline, it repeats the request through changes of
// the leader, and waits for the principal's quota. changes says whether the request is a ChangeKeys with actions.
func (c *conn) ask(f *lockstepv1.ClientFrame, changes bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	for doubt := false; c.gaveUp == nil; {
		answer, err := c.login.road.send(c.server, f, deadline)
		switch refusal := answer.GetRefusal(); {
		case refusal != nil && doubt: // the first copy may have been allowed
			return nil, fmt.Errorf("%w: %s", errInDoubt, refusal.GetDetail())
		case refusal != nil:
			return nil, errRefused(refusal)
		case err == nil:
			c.credit(len(answer.GetKeys().GetKeys()))
			return answer, nil
		}
		p := problemOf(err)
		lost := errors.Is(err, serve.ErrEnded) || errors.Is(err, errLate) || p.GetCode() == lockstepv1.Code_CODE_UNKNOWN_OUTCOME
		if lost && changes {
			doubt, f.GetChangeKeys().Again = true, true
		}
		if (lost || passes(p)) && c.pause(max(repeatAfter, time.Duration(p.GetRetryAfterNs())), deadline) {
			continue
		}
		if c.giveUp(err, lost); doubt {
			return nil, fmt.Errorf("%w: %s", errInDoubt, causeOf(err))
		}
	}
	return nil, c.gaveUp
}

// passes reports whether a problem may be gone soon.
func passes(p *lockstepv1.Problem) bool {
	code := p.GetCode()
	return code == lockstepv1.Code_CODE_NO_LEADER || code == lockstepv1.Code_CODE_NO_QUORUM || code == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED
}

// giveUp notes the error for requests that were not executed.
func (c *conn) giveUp(err error, lost bool) {
	switch p := problemOf(err); {
	case p.GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
		c.gaveUp = fmt.Errorf("TRYAGAIN %s", p.GetDetail())
	case p.GetCode() == lockstepv1.Code_CODE_INVALID, p.GetCode() == lockstepv1.Code_CODE_VERSION:
		c.gaveUp = fmt.Errorf("ERR %s", p.GetDetail())
	case lost || passes(p):
		c.gaveUp = fmt.Errorf("%w: %s", errNoLeader, causeOf(err))
	default:
		c.gaveUp = c.notAdmitted("NOAUTH", err)
	}
}

func causeOf(err error) string {
	if p := problemOf(err); p != nil && p.GetCode() != lockstepv1.Code_CODE_UNKNOWN_OUTCOME {
		return p.GetDetail()
	}
	return errLate.Error()
}
