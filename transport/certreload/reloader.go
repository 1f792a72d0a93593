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

// Files holds the contents of a process's credential files.
type Files struct{ CA, Cert, Key []byte }

func (f Files) equal(g Files) bool {
	return bytes.Equal(f.CA, g.CA) && bytes.Equal(f.Cert, g.Cert) && bytes.Equal(f.Key, g.Key)
}

// Deps are the dependencies of a Reloader. All are required.
type Deps struct {
	// Read returns the current contents of the files.
	Read func() (Files, error)
	// Load returns the credentials in the files, or why this process cannot use them.
	Load   func(Files) (*certs.Credentials, error)
	Clock  clockwork.Clock
	Logger *slog.Logger
}

const (
	// cycleTimeout is how long New waits for the second file of a pair that is being replaced.
	cycleTimeout = time.Second
	// cyclePause is how often it looks.
	cyclePause = 50 * time.Millisecond
	// urgentWithin is how long before expiry Follow may be too slow to find a renewed certificate.
	urgentWithin = 30 * time.Second
)

// Reloader holds the credentials that a process uses for new connections. Its methods may be called from any
// goroutine.
type Reloader struct {
	deps Deps
	now  atomic.Pointer[certs.Credentials]
	// unusable is the result of FilesUnusable, which must not wait for mu.
	unusable atomic.Bool
	// wake makes Follow act at once.
	wake chan struct{}

	mu sync.Mutex
	// seen is what the files had when they were last loaded, successfully or not. seenErr is the last error
	// of reading them.
	seen    Files
	seenErr string
	// loadErr is why seen was rejected, or nil.
	loadErr error
	// candidate is what poll has found that differs from seen.
	candidate    Files
	candidateErr string
}

// New returns a Reloader that uses the given files first. It returns the error of Deps.Load. If key and
// certificate do not belong together, somebody may be replacing them, so New reads them again for a moment.
func New(first Files, deps Deps) (*Reloader, error) {
	own, err := deps.Load(first)
	for began := deps.Clock.Now(); errors.Is(err, certs.ErrKey) && deps.Clock.Since(began) < cycleTimeout; {
		deps.Clock.Sleep(cyclePause)
		if found, readErr := deps.Read(); readErr == nil {
			first = found
			own, err = deps.Load(first)
		}
	}
	if err != nil {
		return nil, err
	}
	r := &Reloader{deps: deps, seen: first, wake: make(chan struct{}, 1)}
	r.now.Store(own)
	return r, nil
}

// Current returns the credentials for new connections.
func (r *Reloader) Current() *certs.Credentials { return r.now.Load() }

// FilesUnusable reports whether the files were unreadable or invalid at the last check.
func (r *Reloader) FilesUnusable() bool { return r.unusable.Load() }

// ForHandshake is like Current, but first rereads the files if the certificate is about to expire or has expired.
func (r *Reloader) ForHandshake() *certs.Credentials {
	if own := r.Current(); own.Until(own.NotAfter) < urgentWithin {
		r.Refresh()
	}
	return r.Current()
}

// Refresh uses the files at once if they have changed. If they are unreadable or do not belong together,
// the old credentials stay in use, and the log says why.
func (r *Reloader) Refresh() {
	r.mu.Lock()
	defer r.mu.Unlock()
	found, err := r.deps.Read()
	r.consider(found, err)
}

// Reload does the same as Refresh, and also logs the result if nothing has changed. Somebody who asked for it
// waits for a response.
func (r *Reloader) Reload() {
	r.mu.Lock()
	r.seen, r.seenErr = Files{}, ""
	r.mu.Unlock()
	r.Refresh()
	select {
	case r.wake <- struct{}{}:
	default: // Follow has not acted on the last one yet
	}
}

// poll does the same as Refresh, but only for changes that it has found twice. It therefore ignores files that
// are being written.
func (r *Reloader) poll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	found, err := r.deps.Read()
	why := text(err)
	if same := why == r.candidateErr && found.equal(r.candidate); !same {
		r.candidate, r.candidateErr = found, why
		return
	}
	r.consider(found, err)
}

// consider uses what was found in the files, unless it was considered before. The caller holds mu.
func (r *Reloader) consider(found Files, err error) {
	defer func() { r.unusable.Store(r.seenErr != "" || r.loadErr != nil) }()
	if why := text(err); why != "" {
		if why != r.seenErr {
			r.keep(why)
		}
		r.seenErr = why
		return
	}
	r.seenErr = ""
	changed := !found.equal(r.seen)
	if !changed && !errors.Is(r.loadErr, certs.ErrExpired) { // dates are worth a retry: the CA's clock may be ahead
		return
	}
	r.seen = found
	next, err := r.deps.Load(found)
	r.loadErr = err
	if err != nil {
		if changed {
			r.keep(err.Error())
		}
		return
	}
	r.now.Store(next)
	r.deps.Logger.Info("new certificates are in use", "certificate", next.String(), "cas", len(next.CAs()))
}

func (r *Reloader) keep(why string) {
	r.deps.Logger.Error("cannot use the certificates in the files; the old ones stay in use", "why", why, "old", r.Current().String())
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
