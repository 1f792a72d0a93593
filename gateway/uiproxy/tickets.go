package uiproxy

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"lockstep/gateway/webui"
)

// Tickets is a handler that lets in only browsers that the user has given a ticket, and only for the methods of the page.
//
// A ticket travels in an address, which other users can read in the list of processes once a terminal has opened it. So it works
// once: the page appends a dot and a secret of its own, and the first such key uses the ticket up.
type Tickets struct {
	next  http.Handler
	issue func(ticket string)

	mu     sync.Mutex
	ticket string
	// keys has the hashes of the keys that have used a ticket.
	keys map[[sha256.Size]byte]bool
}

// NewTickets guards next. It calls issue with the first ticket, and with a new one whenever the last has been used. These calls
// never overlap.
func NewTickets(next http.Handler, issue func(ticket string)) *Tickets {
	t := &Tickets{next: next, issue: issue, keys: map[[sha256.Size]byte]bool{}}
	t.renew()
	return t
}

func (t *Tickets) renew() {
	t.ticket = rand.Text()
	t.issue(t.ticket)
}

// ServeHTTP implements http.Handler.
func (t *Tickets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case !t.admit(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")):
		reject(w, r, connect.CodeUnauthenticated, "no_key",
			errors.New(`open the last address that "lockstep ui" has printed in its terminal. Each address works once`))
	case r.Method != http.MethodPost || !webui.Calls(r.URL.Path):
		reject(w, r, connect.CodePermissionDenied, "not_permitted", errors.New("this port serves only the web UI: use a node's TLS port"))
	default:
		r = r.Clone(r.Context())
		r.Header.Del("Authorization") // a node would take it for a password
		t.next.ServeHTTP(w, r)
	}
}

func (t *Tickets) admit(key string) bool {
	hash := sha256.Sum256([]byte(key))
	ticket, secret, _ := strings.Cut(key, ".")
	t.mu.Lock()
	defer t.mu.Unlock()
	if secret != "" && subtle.ConstantTimeCompare([]byte(ticket), []byte(t.ticket)) == 1 {
		t.keys[hash] = true
		t.renew()
	}
	return t.keys[hash]
}
