package certreload

import (
	"bytes"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport/certs"
)

// CredentialFiles holds the contents of a process's credential files.
type CredentialFiles struct{ CA, Cert, Key []byte }

func (f CredentialFiles) equal(g CredentialFiles) bool {
	return bytes.Equal(f.CA, g.CA) && bytes.Equal(f.Cert, g.Cert) && bytes.Equal(f.Key, g.Key)
}

// Deps are the dependencies of a Reloader. All are required.
type Deps struct {
	// ReadFiles returns the current contents of the files.
	ReadFiles func() (CredentialFiles, error)
	// LoadCredentials parses and validates the files.
	LoadCredentials func(CredentialFiles) (*certs.Credentials, error)
	Clock           clockwork.Clock
	Logger          *slog.Logger
}

const (
	// keyMismatchTimeout is how long New retries while the key and certificate do not match.
	keyMismatchTimeout    = time.Second
	keyMismatchRetryDelay = 50 * time.Millisecond
	// If the certificate expires in less than urgentReloadBeforeExpiry, the files are reread on every handshake,
	// because polling may be too slow.
	urgentReloadBeforeExpiry = 30 * time.Second
)

// Reloader holds the credentials that a process uses for new connections. It is safe for
// concurrent use.
type Reloader struct {
	deps         Deps
	currentCreds atomic.Pointer[certs.Credentials]
	// filesUnusable is atomic so that FilesUnusable does not block on mu.
	filesUnusable atomic.Bool
	// wakeCh triggers an immediate check in Watch.
	wakeCh chan struct{}

	mu            sync.Mutex
	lastLoadFiles CredentialFiles
	lastReadErr   string
	lastLoadErr   error
	lastPollFiles CredentialFiles
	lastPollErr   string
}

// New returns a Reloader that starts with the given file contents, or the error from
// Deps.LoadCredentials. If the key and certificate do not match, it rereads them for up to a second
// in case they are being replaced.
func New(first CredentialFiles, deps Deps) (*Reloader, error) {
	creds, err := deps.LoadCredentials(first)
	for began := deps.Clock.Now(); errors.Is(err, certs.ErrKeyMismatch) && deps.Clock.Since(began) < keyMismatchTimeout; {
		deps.Clock.Sleep(keyMismatchRetryDelay)
		if files, readErr := deps.ReadFiles(); readErr == nil {
			first = files
			creds, err = deps.LoadCredentials(first)
		}
	}
	if err != nil {
		return nil, err
	}
	r := &Reloader{deps: deps, lastLoadFiles: first, wakeCh: make(chan struct{}, 1)}
	r.currentCreds.Store(creds)
	return r, nil
}

// Current returns the credentials for new connections.
func (r *Reloader) Current() *certs.Credentials { return r.currentCreds.Load() }

// FilesUnusable reports whether the files were unreadable or invalid at the last check.
func (r *Reloader) FilesUnusable() bool { return r.filesUnusable.Load() }

// HandshakeCredentials is like Current, but first rereads the files if the certificate is about to
// expire or has expired.
func (r *Reloader) HandshakeCredentials() *certs.Credentials {
	if creds := r.Current(); creds.TimeUntil(creds.NotAfter) < urgentReloadBeforeExpiry {
		r.ReloadIfChanged()
	}
	return r.Current()
}

// ReloadIfChanged checks the files immediately. If they are unreadable or invalid, it logs the error
// and keeps the current credentials.
func (r *Reloader) ReloadIfChanged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	files, err := r.deps.ReadFiles()
	r.loadIfChanged(files, err)
}

// Reload is like ReloadIfChanged, but logs the result even if nothing changed. Use it for
// operator-initiated reloads.
func (r *Reloader) Reload() {
	r.mu.Lock()
	r.lastLoadFiles, r.lastReadErr = CredentialFiles{}, ""
	r.mu.Unlock()
	r.ReloadIfChanged()
	select {
	case r.wakeCh <- struct{}{}:
	default: // a signal is already pending
	}
}

// poll is like ReloadIfChanged, but waits until it reads the same contents twice, to avoid
// partially written files.
func (r *Reloader) poll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	files, err := r.deps.ReadFiles()
	reason := errorText(err)
	if same := reason == r.lastPollErr && files.equal(r.lastPollFiles); !same {
		r.lastPollFiles, r.lastPollErr = files, reason
		return
	}
	r.loadIfChanged(files, err)
}

// loadIfChanged loads the given contents unless they were already tried. The caller must hold mu.
func (r *Reloader) loadIfChanged(files CredentialFiles, err error) {
	defer func() { r.filesUnusable.Store(r.lastReadErr != "" || r.lastLoadErr != nil) }()
	if reason := errorText(err); reason != "" {
		if reason != r.lastReadErr {
			r.logReloadFailure(reason)
		}
		r.lastReadErr = reason
		return
	}
	r.lastReadErr = ""
	changed := !files.equal(r.lastLoadFiles)
	if !changed && !errors.Is(r.lastLoadErr, certs.ErrExpired) { // retry a certificate that was not valid yet
		return
	}
	r.lastLoadFiles = files
	next, err := r.deps.LoadCredentials(files)
	r.lastLoadErr = err
	if err != nil {
		if changed {
			r.logReloadFailure(err.Error())
		}
		return
	}
	r.currentCreds.Store(next)
	r.deps.Logger.Info("reloaded TLS certificates", "certificate", next.String(), "cas", len(next.CAs()))
}

func (r *Reloader) logReloadFailure(reason string) {
	r.deps.Logger.Error("failed to reload TLS certificates; keeping the current ones", "reason", reason, "old", r.Current().String())
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
