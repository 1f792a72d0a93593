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
	node       Node
	remoteAddr string
	clock      clockwork.Clock
	// forceReconnectAt is the time after which responses ask the client to reconnect, so that certificate expiry
	// does not interrupt a request. It is zero if there is no client certificate.
	forceReconnectAt time.Time
	openedAt         time.Time
	// hasPriorRejection is set once a request on this connection has been rejected; see closeAfterResponse.
	hasPriorRejection atomic.Bool
	// unchargedRequestCount counts the requests in progress that are not charged to any principal.
	unchargedRequestCount atomic.Int32

	// unchargedInputCost is the cost of the input that has been read but not yet charged to a
	// principal or refunded. frameCounter must only be accessed by Read.
	unchargedInputCost atomic.Int64
	frameCounter       frameCounter
	// loggedInCh is closed when the first caller is admitted. closedCh is closed by Close.
	loggedInCh, closedCh chan struct{}

	// mu guards the fields below. Once closed is set, all callers are closed and no more are added.
	mu            sync.Mutex
	callersByPeer map[transport.Peer]*sessionCaller
	closed        bool
	// lastCaller made the most recent request. It is charged for the connection's input overhead.
	lastCaller *sessionCaller
}

type connContextKey struct{}

func connFromRequest(r *http.Request) *clientConn {
	return r.Context().Value(connContextKey{}).(*clientConn)
}

// maxUnchargedRequests limits the number of requests per connection that are waiting for a password
// check, or for the client to read a rejection.
const maxUnchargedRequests = 32

// respondWithoutQuota sends a response that is not charged to any principal.
func respondWithoutQuota(w http.ResponseWriter, r *http.Request, write func()) {
	cc := connFromRequest(r)
	defer cc.unchargedRequestCount.Add(-1)
	if cc.unchargedRequestCount.Add(1) > maxUnchargedRequests {
		cc.unchargedInputCost.Add(inputCreditPerRequest)
		panic(http.ErrAbortHandler)
	}
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(cc.clock.Now().Add(readTimeout))
	if r.ProtoMajor > 1 {
		defer control.Flush() //nolint:errcheck // fails only if the client is gone
	}
	write()
}

// penalizeRejectedRequest closes the connection after the response, so that the handshake rate limit also
// throttles rejected requests. An HTTP/2 connection with authenticated users is kept open and charged
// instead, because proxies fail requests that race with a GOAWAY.
func (cc *clientConn) penalizeRejectedRequest(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor > 1 && cc.hasActiveCaller() {
		cc.unchargedInputCost.Add(inputCreditPerRequest)
	} else {
		cc.closeAfterResponse(w, r.ProtoMajor > 1)
	}
}

func (cc *clientConn) hasActiveCaller() bool {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	return cc.lastCaller != nil && !cc.lastCaller.IsClosed()
}

// closeAfterResponse closes the connection after the response. On HTTP/2 the first call is ignored, because
// curl 7.88 drops a response body that follows a GOAWAY.
func (cc *clientConn) closeAfterResponse(w http.ResponseWriter, isHTTP2 bool) {
	if !isHTTP2 || cc.hasPriorRejection.Swap(true) {
		w.Header().Set("Connection", "close")
	}
}

// sessionCaller wraps a serve.Caller and tracks its bound sessions.
type sessionCaller struct {
	*serve.Caller
	mu sync.Mutex
	// boundSessions caches up to maxBoundSessions sessions. The key includes the secret, so a wrong
	// secret never matches. mu guards it.
	boundSessions map[sessionCredential]bool
}

func (cc *clientConn) newCall(w http.ResponseWriter, r *http.Request) (*apiCall, error) {
	peer, err := cc.authenticate(r)
	if err != nil {
		return nil, err
	}
	first, err := cc.callerForPeer(peer)
	if err != nil {
		return nil, err
	}
	if !cc.forceReconnectAt.IsZero() && cc.clock.Now().After(cc.forceReconnectAt) {
		w.Header().Set("Connection", "close") // a graceful GOAWAY in HTTP/2
	}
	c := &apiCall{Context: r.Context(), conn: cc, peer: peer, header: r.Header, accountingCaller: first}
	c.writer = meteredWriter{ResponseWriter: w, clock: cc.clock, accountingCaller: first.Caller, isHTTP2: r.ProtoMajor > 1}
	return c, nil
}

// authenticate authenticates a request by its Authorization header or, without one, by the
// connection's client certificate.
func (cc *clientConn) authenticate(r *http.Request) (transport.Peer, error) {
	authorization := r.Header.Get("Authorization")
	user, password, basic := r.BasicAuth()
	// Terraform also sends its state server's password here. Ignore it.
	if authorization == "" || basic && isTerraformRequest(r) && !strings.HasPrefix(password, passwords.Prefix) {
		peer, err := cc.CertificatePeer()
		if errors.Is(err, certs.ErrNoCertificate) {
			return peer, unauthenticatedError("no credentials provided: use a client certificate or a password from `lockstep passwords`")
		} else if err != nil {
			return peer, unauthenticatedError(err.Error())
		}
		return peer, nil
	}
	if !basic {
		var scheme string
		scheme, password, _ = strings.Cut(authorization, " ")
		if !strings.EqualFold(scheme, "Bearer") {
			return transport.Peer{}, unauthenticatedError("malformed Authorization header: send a password with the Basic or Bearer scheme")
		}
	}
	defer cc.unchargedRequestCount.Add(-1)
	ctx := r.Context()
	// don't wait; cached passwords still work, so proxy users cannot lock each other out
	if cc.unchargedRequestCount.Add(1) > maxUnchargedRequests {
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		ctx = canceled
	}
	peer, err := cc.node.Authenticate(ctx, user, password, cc.remoteAddr)
	if problemCodeOf(err) == lockstepv1.Code_CODE_NOT_PERMITTED {
		cc.recordLoginFailure(err)
		return peer, unauthenticatedError(err.Error())
	}
	return peer, err
}

// callerForPeer returns the peer's caller on this connection. It creates a new caller if the previous one was
// closed, for example by a leader change.
func (cc *clientConn) callerForPeer(peer transport.Peer) (*sessionCaller, error) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if cc.closed {
		return nil, net.ErrClosed
	}
	if c := cc.callersByPeer[peer]; c != nil && !c.IsClosed() {
		cc.lastCaller = c
		return c, nil
	}
	admitted, err := cc.admitCaller(peer)
	if err != nil {
		return nil, err
	}
	admitted.IgnoreEvents()
	cc.MarkAuthenticated()
	if cc.callersByPeer == nil {
		cc.callersByPeer = map[transport.Peer]*sessionCaller{}
		close(cc.loggedInCh)
	}
	cc.lastCaller = &sessionCaller{Caller: admitted}
	cc.callersByPeer[peer] = cc.lastCaller
	return cc.lastCaller, nil
}

// admitCaller returns a new serve.Caller, which must be closed.
func (cc *clientConn) admitCaller(peer transport.Peer) (*serve.Caller, error) {
	admitted, err := cc.node.AdmitGatewayClient(peer)
	switch code := problemCodeOf(err); {
	case code == lockstepv1.Code_CODE_NOT_PERMITTED:
		cc.recordLoginFailure(err)
		return nil, unauthenticatedError(err.Error())
	case err != nil && code == 0:
		return nil, newProblemError(lockstepv1.Code_CODE_STOPPING, "this node is not serving requests: try another node")
	}
	return admitted, err
}

// Close implements net.Conn.
func (cc *clientConn) Close() error {
	cc.mu.Lock()
	if !cc.closed {
		close(cc.closedCh)
	}
	cc.closed = true
	for _, c := range cc.callersByPeer {
		c.Close()
	}
	cc.mu.Unlock()
	return cc.Conn.Close()
}
