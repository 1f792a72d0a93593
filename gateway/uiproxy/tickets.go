package uiproxy

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"
	"sync"

	"connectrpc.com/connect/v2"

	"lockstep/gateway/webui"
)

// TicketAuth is middleware that only admits browsers with a valid ticket, and only allows the API methods
// used by the web UI.
//
// Tickets are single-use because they are passed in a URL, which other users may see in the process list. The UI
// forms a key by appending a dot and a random secret to the ticket. The first key presented redeems the ticket.
type TicketAuth struct {
	next           http.Handler
	onTicketIssued func(ticket string)

	mu            sync.Mutex
	currentTicket string
	// acceptedKeyHashes holds the hashes of the keys that have redeemed a ticket.
	acceptedKeyHashes map[[sha256.Size]byte]bool
}

// NewTicketAuth wraps next. It calls onTicketIssued with the initial ticket, and with a new ticket each time
// one is redeemed. onTicketIssued is never called concurrently.
func NewTicketAuth(next http.Handler, onIssue func(ticket string)) *TicketAuth {
	t := &TicketAuth{next: next, onTicketIssued: onIssue, acceptedKeyHashes: map[[sha256.Size]byte]bool{}}
	t.issueTicket()
	return t
}

func (t *TicketAuth) issueTicket() {
	t.currentTicket = rand.Text()
	t.onTicketIssued(t.currentTicket)
}

// ServeHTTP implements http.Handler.
func (t *TicketAuth) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case !t.authenticateKey(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")):
		writeError(w, r, connect.CodeUnauthenticated, "no_key",
			errors.New(`open the most recent URL printed by "lockstep ui". Each URL can only be used once`))
	case r.Method != http.MethodPost || !webui.UsesAPIMethod(r.URL.Path):
		writeError(w, r, connect.CodePermissionDenied, "not_permitted", errors.New("this port serves only the web UI: use a node's TLS port"))
	default:
		r = r.Clone(r.Context())
		r.Header.Del("Authorization") // the node would treat it as a password
		t.next.ServeHTTP(w, r)
	}
}

func (t *TicketAuth) authenticateKey(key string) bool {
	hash := sha256.Sum256([]byte(key))
	ticket, secret, _ := strings.Cut(key, ".")
	t.mu.Lock()
	defer t.mu.Unlock()
	if secret != "" && subtle.ConstantTimeCompare([]byte(ticket), []byte(t.currentTicket)) == 1 {
		t.acceptedKeyHashes[hash] = true
		t.issueTicket()
	}
	return t.acceptedKeyHashes[hash]
}
