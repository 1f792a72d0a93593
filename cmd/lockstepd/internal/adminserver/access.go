package adminserver

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"

	"lockstep/engine/authz"
	"lockstep/internal/prose"
	"lockstep/transport"
	"lockstep/transport/certs"
)

const (
	// minToken and maxToken bound the length of a token in bytes.
	minToken, maxToken = 16, 4096
)

// ErrToken is wrapped by errors returned from CheckToken.
var ErrToken = errors.New("unusable token")

// Access controls access to all endpoints other than the health checks.
type Access struct {
	// Public disables authentication.
	Public bool
	// Token is the path of a file with a bearer token. The server reads it for each request that sends a
	// token, so it can be replaced at any time.
	Token string
	// Principals lists the client names or patterns, such as mon-*, that may authenticate with a
	// certificate. The TLS configuration is responsible for verifying the certificates.
	Principals []string
	// Identify extracts the principal and node ID from a verified certificate chain. It is required if
	// TLS is enabled.
	Identify func(shown []*x509.Certificate) (principal, node string, err error)
	// Hosts lists accepted host names or patterns other than localhost, for use behind a local proxy.
	Hosts []string
	// Revoked, if set, returns an error for a revoked client certificate.
	Revoked func(transport.Peer) error
}

// CheckToken returns an error if the file has no usable token.
func CheckToken(path string) error {
	_, err := readToken(path)
	return err
}

func readToken(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrToken, err)
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil {
		return "", fmt.Errorf("%w: %w", ErrToken, err)
	} else if info.Mode().Perm()&0o007 != 0 {
		return "", fmt.Errorf("%w: all users can read %s: run chmod o= %s", ErrToken, path, prose.SafeShellArg(path, "FILE"))
	}
	data, err := io.ReadAll(io.LimitReader(f, maxToken+1))
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrToken, err)
	}
	token := strings.TrimSpace(string(data))
	if len(token) < minToken || len(data) > maxToken || strings.ContainsAny(token, " \t\r\n") {
		return "", fmt.Errorf("%w: %s must contain a single token of %d to %d characters: create it with `openssl rand -hex 32`",
			ErrToken, path, minToken, maxToken)
	}
	return token, nil
}

// protect returns a handler that requires authentication on all but the open paths. It also rejects
// cross-site browser requests.
//
// Rejected, anonymous and authenticated requests have separate rate limits, so that one group cannot
// delay another even if they come from the same address.
func (a Access) protect(next http.Handler, open []string) http.Handler {
	rejected, anonymous, authenticated := newPacer(), newPacer(), newPacer()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reject := func(err error, status int) {
			rejected.wait(r)
			http.Error(w, err.Error(), status)
		}
		if err := checkSite(r); err != nil {
			reject(err, http.StatusForbidden)
			return
		}
		if a.Public || slices.Contains(open, r.URL.Path) {
			if err := a.checkHost(r); err != nil {
				reject(err, http.StatusForbidden)
				return
			}
			anonymous.wait(r)
		} else {
			if err := a.check(r); err != nil {
				w.Header().Set("WWW-Authenticate", `Bearer realm="lockstep"`)
				reject(err, http.StatusUnauthorized)
				return
			}
			markAuthenticated(r.Context())
			authenticated.wait(r)
		}
		next.ServeHTTP(w, r)
	})
}

var (
	errNobody = errors.New("permission denied: this node serves only " +
		"/healthz and /readyz here until admin.token or admin.principals is configured")
	errUnknown = errors.New("permission denied: send the token from admin.token as `Authorization: Bearer TOKEN`, " +
		"or present a client certificate for a principal listed in admin.principals")
	errWrongToken = errors.New("permission denied: the token does not match admin.token")
)

// check returns an error if the request is not authorized.
func (a Access) check(r *http.Request) error {
	if a.Token == "" && len(a.Principals) == 0 {
		return errNobody
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		shown := r.TLS.PeerCertificates[0]
		principal, node, err := a.Identify(r.TLS.PeerCertificates)
		if err == nil && slices.ContainsFunc(a.Principals, func(pattern string) bool { return authz.MatchesPattern(pattern, principal) }) {
			return a.checkRevoked(transport.Peer{
				Principal: principal, Node: node, Address: r.RemoteAddr, CertSerial: shown.SerialNumber.Text(16), IssuedAt: certs.IssueTime(shown),
			})
		}
	}
	scheme, sent, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") || a.Token == "" {
		return errUnknown
	}
	token, err := readToken(a.Token)
	if err != nil {
		return errors.New("permission denied: this node's admin.token file is unusable; run `lockstepd serve --check` for details")
	}
	want, got := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(strings.TrimSpace(sent)))
	if subtle.ConstantTimeCompare(want[:], got[:]) != 1 {
		return errWrongToken
	}
	return nil
}

func (a Access) checkRevoked(peer transport.Peer) error {
	if a.Revoked == nil {
		return nil
	}
	if err := a.Revoked(peer); err != nil {
		return fmt.Errorf("permission denied: %w", err)
	}
	return nil
}
