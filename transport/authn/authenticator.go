package authn

import (
	"crypto/x509"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/ratelimit"
	"lockstep/transport"
	"lockstep/transport/certs"
)

// Deps are the dependencies of an Authenticator.
type Deps struct {
	// Credentials is called for every handshake so that certificates can be rotated without a restart.
	Credentials func() *certs.Credentials
	// Logger may be nil.
	Logger *slog.Logger
	// OnRejected, if not nil, is called with the address of each peer whose certificate is rejected, and with
	// the reason. It must return quickly.
	OnRejected func(remote string, cause error)
	// Clock is used for rate limiting. If it is nil, the system clock is used.
	Clock clockwork.Clock
}

// Authenticator authenticates a process's peers. It is safe for concurrent use.
type Authenticator struct {
	deps                   Deps
	rejectionLogger        rejectionLogger
	outdatedCertLogger     outdatedCertLogger
	handshakeLimiter       handshakeLimiter
	unauthenticatedLimiter unauthenticatedLimiter
	gatewayHandler         atomic.Pointer[func(*GatewayConn)]
	// rejectedCertCount counts calls to ReportRejection.
	rejectedCertCount atomic.Uint64

	mu          sync.Mutex
	peersByConn map[transport.Conn]*VerifiedPeer
	// peersByTLSConn holds the gateway and admin connections that have a client certificate.
	peersByTLSConn map[net.Conn]*VerifiedPeer
	// pendingTLSConns and pendingPlainConns hold the GatewayConns that have not authenticated yet.
	pendingTLSConns, pendingPlainConns ratelimit.PendingConnSet[netip.Prefix]
}

// New returns an Authenticator.
func New(deps Deps) *Authenticator {
	if deps.Logger == nil {
		deps.Logger = slog.New(slog.DiscardHandler)
	}
	if deps.Clock == nil {
		deps.Clock = clockwork.NewRealClock()
	}
	return &Authenticator{
		deps: deps, handshakeLimiter: handshakeLimiter{clock: deps.Clock, cpuSemaphore: make(chan struct{}, maxCPUSlots)},
		peersByConn: map[transport.Conn]*VerifiedPeer{}, peersByTLSConn: map[net.Conn]*VerifiedPeer{},
		rejectionLogger:    rejectionLogger{logger: deps.Logger, clock: deps.Clock},
		outdatedCertLogger: outdatedCertLogger{logger: deps.Logger, clock: deps.Clock},
	}
}

// NewStatic returns an Authenticator that logs nothing, and whose credentials never change.
func NewStatic(creds *certs.Credentials) *Authenticator {
	return New(Deps{Credentials: func() *certs.Credentials { return creds }})
}

// Credentials returns the credentials for the next handshake.
func (auth *Authenticator) Credentials() *certs.Credentials { return auth.deps.Credentials() }

// VerifiedPeer is a peer whose certificate was accepted.
type VerifiedPeer struct {
	transport.Peer
	// rawChain is the peer's chain in DER form, which uses a fifth of the memory of parsed certificates.
	rawChain   [][]byte
	isOutgoing bool
	// dialerIssuerID is the ID of the CA that issued the dialer's certificate.
	dialerIssuerID  string
	timeUntilExpiry func() time.Duration
}

// VerifyServer identifies the server on an outgoing connection. chain must come from a handshake that
// used creds.ClientTLS.
func VerifyServer(creds *certs.Credentials, remote net.Addr, chain []*x509.Certificate) (*VerifiedPeer, error) {
	principal, node, err := creds.IdentifyServer(chain)
	if err != nil {
		return nil, err
	}
	trust, err := creds.VerifyServer(chain)
	if err != nil {
		return nil, err
	}
	peer := newVerifiedPeer(creds, remote, chain, trust)
	peer.Principal, peer.Node = principal, node
	peer.isOutgoing, peer.dialerIssuerID = true, creds.IssuerID
	return peer, nil
}

// AdmitPeer verifies the certificate chain on an incoming connection after the TLS handshake. On failure,
// it reports the rejection and returns a certs error, which the transport should encode with EncodeRejection
// and send to the peer.
func (auth *Authenticator) AdmitPeer(a *Handshake, remote net.Addr, chain []*x509.Certificate) (*VerifiedPeer, error) {
	peer, err := auth.verifyIncomingPeer(remote, chain)
	if err != nil {
		auth.ReportRejection(remote, err)
		return nil, err
	}
	a.markSucceeded()
	return peer, nil
}

func (auth *Authenticator) verifyIncomingPeer(remote net.Addr, chain []*x509.Certificate) (*VerifiedPeer, error) {
	creds := auth.Credentials()
	trust, err := creds.VerifyIncomingChain(chain)
	if err != nil {
		return nil, err
	}
	peer := newVerifiedPeer(creds, remote, chain, trust)
	peer.Principal, peer.Node, err = creds.Identify(chain)
	if err != nil {
		return nil, err
	}
	formerCA := ""
	if creds.IsFormerCA(trust.IssuerID) {
		formerCA = trust.IssuerID
	}
	auth.outdatedCertLogger.logWarnings(peer.Peer, formerCA, chain[0])
	return peer, nil
}

// newVerifiedPeer leaves Principal and Node for the caller to set.
func newVerifiedPeer(creds *certs.Credentials, remote net.Addr, chain []*x509.Certificate, trust certs.ChainTrust) *VerifiedPeer {
	v := &VerifiedPeer{
		Peer: transport.Peer{
			Address: remote.String(), Credential: chain[0].SerialNumber.Text(16), IssuedAt: certs.IssueTime(chain[0]), ExpiresAt: trust.ExpiresAt,
		},
		dialerIssuerID:  trust.IssuerID,
		timeUntilExpiry: func() time.Duration { return creds.TimeUntil(trust.ExpiresAt) },
	}
	if creds.NotAfter.Before(v.ExpiresAt) {
		v.ExpiresAt = creds.NotAfter
	}
	for _, cert := range chain {
		v.rawChain = append(v.rawChain, cert.Raw)
	}
	return v
}

// ReportRejection logs a rejected certificate, calls Deps.OnRejected, and records a failed handshake for the host.
func (auth *Authenticator) ReportRejection(remote net.Addr, cause error) {
	auth.handshakeLimiter.mu.Lock()
	auth.handshakeLimiter.failedHosts.add(HostKey(remote), auth.deps.Clock.Now())
	auth.handshakeLimiter.mu.Unlock()
	auth.rejectedCertCount.Add(1)
	auth.logRejection(remote, cause)
}

// RejectedCertCount returns the number of certificates rejected on incoming connections.
func (auth *Authenticator) RejectedCertCount() uint64 { return auth.rejectedCertCount.Load() }

func (auth *Authenticator) logRejection(remote net.Addr, cause error) {
	auth.rejectionLogger.logRejection(remote, cause)
	if report := auth.deps.OnRejected; report != nil {
		report(remote.String(), cause)
	}
}
