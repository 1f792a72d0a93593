package httpapi

import (
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
	"lockstep/transport"
	"lockstep/transport/certs"
	passwords "lockstep/transport/password"
)

// visit is a connection with its callers. A proxy may send the requests of several principals over one connection.
type visit struct {
	Conn
	node    Node
	address string
	clock   clockwork.Clock
	// warned is set when a request was turned away.
	warned atomic.Bool
	// uncharged counts the requests for which no principal pays.
	uncharged atomic.Int32

	mu      sync.Mutex
	callers map[transport.Peer]*caller
	closed  bool
}

type visitKey struct{}

func visitOf(r *http.Request) *visit { return r.Context().Value(visitKey{}).(*visit) }

// maxUncharged bounds the requests of a connection that wait for the check of their password, or for the caller to read a refusal.
const maxUncharged = 32

// beginUncharged aborts the request if there are too many. Its caller must have deferred the decrement.
func (v *visit) beginUncharged() {
	if v.uncharged.Add(1) > maxUncharged {
		panic(http.ErrAbortHandler)
	}
}

// answerAndClose sends an answer for which no principal pays, and ends the connection. The node bounds handshakes, and so these answers.
// With HTTP/2 only the second one ends it, because curl 7.88 loses the body of an answer that follows a GOAWAY.
func answerAndClose(w http.ResponseWriter, r *http.Request, write func()) {
	v := visitOf(r)
	defer v.uncharged.Add(-1)
	v.beginUncharged()
	if r.ProtoMajor == 1 || v.warned.Swap(true) {
		w.Header().Set("Connection", "close")
	}
	if r.ProtoMajor > 1 { // otherwise the connection has a deadline
		control := http.NewResponseController(w)
		_ = control.SetWriteDeadline(v.clock.Now().Add(readWithin))
		defer control.Flush() //nolint:errcheck // it fails if the caller has gone
	}
	write()
}

// caller is a serve.Caller with the sessions that it has bound.
type caller struct {
	*serve.Caller
	mu    sync.Mutex
	bound map[session]bool
}

// call finds out who sends a request.
func (v *visit) call(w http.ResponseWriter, r *http.Request) (*call, error) {
	peer, err := v.identify(r)
	if err != nil {
		return nil, err
	}
	first, err := v.caller(peer)
	if err != nil {
		return nil, err
	}
	c := &call{Context: r.Context(), visit: v, peer: peer, header: r.Header, charged: first}
	c.out = writer{ResponseWriter: w, clock: v.clock, charged: first.Caller, multiplexed: r.ProtoMajor > 1}
	return c, nil
}

func (v *visit) identify(r *http.Request) (transport.Peer, error) {
	authorization := r.Header.Get("Authorization")
	user, password, basic := r.BasicAuth()
	// Terraform sends the password of the server that has its state to this one, too.
	if authorization == "" || basic && ofTerraform(r) && !strings.HasPrefix(password, passwords.Prefix) {
		peer, err := v.Certified()
		if errors.Is(err, certs.ErrNoCertificate) {
			return peer, unauthenticated("the request has no credentials: show a client certificate, or send a password of `lockstep passwords`")
		} else if err != nil {
			return peer, unauthenticated(err.Error())
		}
		return peer, nil
	}
	if !basic {
		var scheme string
		scheme, password, _ = strings.Cut(authorization, " ")
		if !strings.EqualFold(scheme, "Bearer") {
			return transport.Peer{}, unauthenticated("the header Authorization is malformed: send a password as Basic or as Bearer")
		}
	}
	defer v.uncharged.Add(-1)
	v.beginUncharged()
	peer, err := v.node.Authenticate(r.Context(), user, password, v.address)
	if codeOf(err) == lockstepv1.Code_CODE_NOT_PERMITTED {
		v.Report(err)
		return peer, unauthenticated(err.Error())
	}
	return peer, err
}

// caller returns the caller of a peer on this connection. It replaces one that has ended, as all do when the leader changes.
func (v *visit) caller(peer transport.Peer) (*caller, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.closed {
		return nil, net.ErrClosed
	}
	if c := v.callers[peer]; c != nil && !c.Ended() {
		return c, nil
	}
	admitted, err := v.admit(peer)
	if err != nil {
		return nil, err
	}
	admitted.IgnoreEvents()
	v.MarkAuthenticated()
	if v.callers == nil {
		v.callers = map[transport.Peer]*caller{}
	}
	v.callers[peer] = &caller{Caller: admitted}
	return v.callers[peer], nil
}

// admit returns a new caller. Its Close must follow.
func (v *visit) admit(peer transport.Peer) (*serve.Caller, error) {
	admitted, err := v.node.Admit(peer)
	switch code := codeOf(err); {
	case code == lockstepv1.Code_CODE_NOT_PERMITTED:
		v.Report(err)
		return nil, unauthenticated(err.Error())
	case err != nil && code == 0:
		return nil, problem(lockstepv1.Code_CODE_STOPPING, "this node does not serve now: use another one")
	}
	return admitted, err
}

// Close implements net.Conn.
func (v *visit) Close() error {
	v.mu.Lock()
	v.closed = true
	for _, c := range v.callers {
		c.Close()
	}
	v.mu.Unlock()
	return v.Conn.Close()
}
