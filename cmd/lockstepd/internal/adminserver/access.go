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
	"lockstep/internal/configfile"
	"lockstep/internal/prose"
	"lockstep/transport"
	"lockstep/transport/certs"
)

const (
	minTokenBytes, maxTokenBytes = 16, 4096
)

// ErrUnusableToken is wrapped by errors returned from CheckTokenFile.
var ErrUnusableToken = errors.New("unusable token")

// AccessControl controls access to all endpoints other than the health checks.
type AccessControl struct {
	// DisableAuth allows all requests without credentials.
	DisableAuth bool
	// TokenFile is the path of a file with a bearer token. The server reads it for each request that sends a
	// token, so it can be replaced at any time.
	TokenFile string
	// AllowedPrincipals lists the client names or patterns, such as mon-*, that may authenticate with a
	// certificate. The TLS configuration is responsible for verifying the certificates.
	AllowedPrincipals []string
	// IdentifyCert extracts the principal and node ID from a verified certificate chain. It is required if
	// TLS is enabled.
	IdentifyCert func(shown []*x509.Certificate) (principal, node string, err error)
	// AllowedHosts lists accepted host names or patterns other than localhost, for use behind a local proxy.
	AllowedHosts []string
	// CheckRevocation, if set, returns an error for a revoked client certificate.
	CheckRevocation func(transport.Peer) error
}

// CheckTokenFile returns an error if the file has no usable token.
func CheckTokenFile(path string) error {
	_, err := readToken(path)
	return err
}

func readToken(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrUnusableToken, err)
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil {
		return "", fmt.Errorf("%w: %w", ErrUnusableToken, err)
	} else if info.Mode().Perm()&0o007 != 0 {
		return "", fmt.Errorf("%w: all users can read %s: run chmod o= %s", ErrUnusableToken, path, prose.SafeShellArg(path, "FILE"))
	}
	data, err := io.ReadAll(io.LimitReader(f, maxTokenBytes+1))
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrUnusableToken, err)
	}
	text, err := configfile.DecodeText(path, data)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrUnusableToken, err)
	}
	token := strings.TrimSpace(text)
	if len(token) < minTokenBytes || len(data) > maxTokenBytes || strings.ContainsAny(token, " \t\r\n") {
		return "", fmt.Errorf("%w: %s must contain a single token of %d to %d characters: create it with `openssl rand -hex 32`",
			ErrUnusableToken, path, minTokenBytes, maxTokenBytes)
	}
	return token, nil
}

// wrapHandler requires authentication on all paths but publicPaths. It also rejects cross-site browser
// requests.
//
// Rejected, anonymous and authenticated requests have separate rate limits, so that one group cannot
// delay another even if they come from the same address.
func (a AccessControl) wrapHandler(next http.Handler, publicPaths []string) http.Handler {
	rejected, anonymous, authenticated := newRequestPacer(), newRequestPacer(), newRequestPacer()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reject := func(err error, status int) {
			rejected.wait(r)
			http.Error(w, err.Error(), status)
		}
		if err := checkNotCrossSite(r); err != nil {
			reject(err, http.StatusForbidden)
			return
		}
		if a.DisableAuth || slices.Contains(publicPaths, r.URL.Path) {
			if err := a.checkHost(r); err != nil {
				reject(err, http.StatusForbidden)
				return
			}
			anonymous.wait(r)
		} else {
			if err := a.authorize(r); err != nil {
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
	errAuthNotConfigured = errors.New("permission denied: this node serves only " +
		"/healthz and /readyz here until admin.token or admin.principals is configured")
	errMissingCredentials = errors.New("permission denied: send the token from admin.token as `Authorization: Bearer TOKEN`, " +
		"or present a client certificate for a principal listed in admin.principals")
	errWrongToken = errors.New("permission denied: the token does not match admin.token")
)

func (a AccessControl) authorize(r *http.Request) error {
	if a.TokenFile == "" && len(a.AllowedPrincipals) == 0 {
		return errAuthNotConfigured
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		leaf := r.TLS.PeerCertificates[0]
		principal, node, err := a.IdentifyCert(r.TLS.PeerCertificates)
		if err == nil && slices.ContainsFunc(a.AllowedPrincipals, func(pattern string) bool { return authz.MatchesPattern(pattern, principal) }) {
			return a.checkRevoked(transport.Peer{
				Principal: principal, Node: node, Address: r.RemoteAddr, Credential: leaf.SerialNumber.Text(16), IssuedAt: certs.IssueTime(leaf),
			})
		}
	}
	scheme, sent, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") || a.TokenFile == "" {
		return errMissingCredentials
	}
	token, err := readToken(a.TokenFile)
	if err != nil {
		return errors.New("permission denied: this node's admin.token file is unusable; run `lockstepd serve --check` for details")
	}
	want, got := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(strings.TrimSpace(sent)))
	if subtle.ConstantTimeCompare(want[:], got[:]) != 1 {
		return errWrongToken
	}
	return nil
}

func (a AccessControl) checkRevoked(peer transport.Peer) error {
	if a.CheckRevocation == nil {
		return nil
	}
	if err := a.CheckRevocation(peer); err != nil {
		return fmt.Errorf("permission denied: %w", err)
	}
	return nil
}
