package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
	"lockstep/transport"
	"lockstep/transport/certs"
	passwords "lockstep/transport/password"
)

// clientConn is a client's connection. It has one caller for each identity, because a proxy may send the requests of several
// principals over one connection. With HTTP/2, many handlers use it concurrently.
type clientConn struct {
	Conn
	node    Node
	address string
	clock   clockwork.Clock
	// renewAt is the time after which responses ask the client to reconnect, so that certificate expiry
	// does not interrupt a request. It is zero if there is no client certificate.
	renewAt time.Time
	opened  time.Time
	// rejectedBefore is set once a request on this connection has been rejected; see closeAfter.
	rejectedBefore atomic.Bool
	// uncharged counts the requests in progress that are not charged to any principal.
	uncharged atomic.Int32

	// spent is the cost of the input that has been read but not yet charged to a principal or refunded.
	// frames must only be accessed by Read.
	spent  atomic.Int64
	frames frameCounter
	// loggedIn is closed when the first caller is admitted. done is closed by Close.
	loggedIn, done chan struct{}

	// mu guards the fields below. Once closed is set, all callers are closed and no more are added.
	mu      sync.Mutex
	callers map[transport.Peer]*caller
	closed  bool
	// payer is the caller that made the most recent request. It is charged for the connection's input overhead.
	payer *caller
}

type connKey struct{}

func connOf(r *http.Request) *clientConn { return r.Context().Value(connKey{}).(*clientConn) }

// maxUncharged limits the number of requests per connection that are waiting for a password check, or for the client to read a rejection.
const maxUncharged = 32

// respondUncharged sends a response that is not charged to any principal.
func respondUncharged(w http.ResponseWriter, r *http.Request, write func()) {
	cc := connOf(r)
	defer cc.uncharged.Add(-1)
	if cc.uncharged.Add(1) > maxUncharged {
		cc.spent.Add(requestCredit)
		panic(http.ErrAbortHandler)
	}
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(cc.clock.Now().Add(readTimeout))
	if r.ProtoMajor > 1 {
		defer control.Flush() //nolint:errcheck // fails only if the client is gone
	}
	write()
}

// closeOrCharge closes the connection after the response, so that the handshake rate limit also
// throttles rejected requests. An HTTP/2 connection with authenticated users is kept open and charged
// instead, because proxies fail requests that race with a GOAWAY.
func (cc *clientConn) closeOrCharge(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor > 1 && cc.inUse() {
		cc.spent.Add(requestCredit)
	} else {
		cc.closeAfter(w, r.ProtoMajor > 1)
	}
}

// inUse reports whether the connection's most recent caller is still open.
func (cc *clientConn) inUse() bool {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	return cc.payer != nil && !cc.payer.IsClosed()
}

// closeAfter closes the connection after the response. On HTTP/2 the first call is ignored, because
// curl 7.88 drops a response body that follows a GOAWAY.
func (cc *clientConn) closeAfter(w http.ResponseWriter, multiplexed bool) {
	if !multiplexed || cc.rejectedBefore.Swap(true) {
		w.Header().Set("Connection", "close")
	}
}

// caller wraps a serve.Caller and tracks its bound sessions.
type caller struct {
	*serve.Caller
	mu sync.Mutex
	// bound caches up to maxBound sessions. The key includes the secret, so a wrong secret never matches. mu guards it.
	bound map[session]bool
}

// newCall authenticates a request and returns its call.
func (cc *clientConn) newCall(w http.ResponseWriter, r *http.Request) (*call, error) {
	peer, err := cc.identify(r)
	if err != nil {
		return nil, err
	}
	first, err := cc.caller(peer)
	if err != nil {
		return nil, err
	}
	if !cc.renewAt.IsZero() && cc.clock.Now().After(cc.renewAt) {
		w.Header().Set("Connection", "close") // a graceful GOAWAY in HTTP/2
	}
	c := &call{Context: r.Context(), conn: cc, peer: peer, header: r.Header, charged: first}
	c.out = writer{ResponseWriter: w, clock: cc.clock, charged: first.Caller, multiplexed: r.ProtoMajor > 1}
	return c, nil
}

// identify authenticates a request by its Authorization header or, without one, by the connection's client certificate.
func (cc *clientConn) identify(r *http.Request) (transport.Peer, error) {
	authorization := r.Header.Get("Authorization")
	user, password, basic := r.BasicAuth()
	// Terraform also sends its state server's password here. Ignore it.
	if authorization == "" || basic && isTerraform(r) && !strings.HasPrefix(password, passwords.Prefix) {
		peer, err := cc.CertificatePeer()
		if errors.Is(err, certs.ErrNoCertificate) {
			return peer, unauthenticated("no credentials provided: use a client certificate or a password from `lockstep passwords`")
		} else if err != nil {
			return peer, unauthenticated(err.Error())
		}
		return peer, nil
	}
	if !basic {
		var scheme string
		scheme, password, _ = strings.Cut(authorization, " ")
		if !strings.EqualFold(scheme, "Bearer") {
			return transport.Peer{}, unauthenticated("malformed Authorization header: send a password with the Basic or Bearer scheme")
		}
	}
	defer cc.uncharged.Add(-1)
	ctx := r.Context()
	if cc.uncharged.Add(1) > maxUncharged { // don't wait; cached passwords still work, so proxy users cannot lock each other out
		ended, cancel := context.WithCancel(ctx)
		cancel()
		ctx = ended
	}
	peer, err := cc.node.Authenticate(ctx, user, password, cc.address)
	if codeOf(err) == lockstepv1.Code_CODE_NOT_PERMITTED {
		cc.loginFailed(err)
		return peer, unauthenticated(err.Error())
	}
	return peer, err
}

// caller returns the peer's caller on this connection. It creates a new caller if the previous one was
// closed, for example by a leader change.
func (cc *clientConn) caller(peer transport.Peer) (*caller, error) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if cc.closed {
		return nil, net.ErrClosed
	}
	if c := cc.callers[peer]; c != nil && !c.IsClosed() {
		cc.payer = c
		return c, nil
	}
	admitted, err := cc.admit(peer)
	if err != nil {
		return nil, err
	}
	admitted.IgnoreEvents()
	cc.MarkAuthenticated()
	if cc.callers == nil {
		cc.callers = map[transport.Peer]*caller{}
		close(cc.loggedIn)
	}
	cc.payer = &caller{Caller: admitted}
	cc.callers[peer] = cc.payer
	return cc.payer, nil
}

// admit returns a new serve.Caller, which must be closed.
func (cc *clientConn) admit(peer transport.Peer) (*serve.Caller, error) {
	admitted, err := cc.node.Admit(peer)
	switch code := codeOf(err); {
	case code == lockstepv1.Code_CODE_NOT_PERMITTED:
		cc.loginFailed(err)
		return nil, unauthenticated(err.Error())
	case err != nil && code == 0:
		return nil, problem(lockstepv1.Code_CODE_STOPPING, "this node is not serving requests: try another node")
	}
	return admitted, err
}

// Close implements net.Conn.
func (cc *clientConn) Close() error {
	cc.mu.Lock()
	if !cc.closed {
		close(cc.done)
	}
	cc.closed = true
	for _, c := range cc.callers {
		c.Close()
	}
	cc.mu.Unlock()
	return cc.Conn.Close()
}
