package httpapi

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/prose"
	"lockstep/nodes/serve"
)

// This file implements the locking part of Terraform's "http" backend: https://developer.hashicorp.com/terraform/language/backend/http.
//
// Terraform identifies a lock by an ID that it shows to others and reuses for all its attempts, so the ID cannot be the lease's
// secret. Instead, each attempt generates a secret that is valid only for its principal, and stores it in the lock's value.

// lockInfo is Terraform's description of a lock holder.
type lockInfo struct {
	ID, Operation, Info, Who, Version string
	Created                           time.Time
	Path                              string
}

// stateLock is the value of a lock that Terraform holds. The secret is empty for other holders.
type stateLock struct {
	lockInfo
	Secret string
	token  uint64
}

// lockedError indicates that another client holds the lock.
type lockedError struct{ lockInfo }

func (l *lockedError) Error() string { return "locked by " + l.Who }

func isTerraform(r *http.Request) bool { return r.Method == "LOCK" || r.Method == "UNLOCK" }

// terraform handles the methods LOCK and UNLOCK.
func terraform(w http.ResponseWriter, r *http.Request) {
	c := callOf(r.Context())
	var info lockInfo
	var err error
	switch {
	case r.Method == "UNLOCK" && len(c.body) == 0: // `terraform force-unlock` omits the ID, so it could unlock an active run
		err = invalid("missing lock ID: find the lock with `lockstep locks` and release it with `lockstep release --force`")
	case json.Unmarshal(c.body, &info) != nil || info.ID == "":
		err = invalid("invalid Terraform lock info: expected a JSON object with an ID")
	case r.Method == "LOCK":
		err = c.lockState(statePath(r.URL), info)
	default:
		err = c.unlockState(statePath(r.URL), info.ID)
	}
	if locked, is := errors.AsType[*lockedError](err); is {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(headerReason, "held")
		w.WriteHeader(http.StatusLocked)
		_ = json.NewEncoder(w).Encode(locked.lockInfo) // fails only if the client is gone
	} else if err != nil {
		writeError(w, r, err)
	}
}

var escapeSegment = strings.NewReplacer("%", "%25", "/", "%2F", "#", "%23")

// statePath returns the lock path for a state URL. The lock is a child of the URL path, so ACLs on
// that path apply. The last segment cannot be produced by any URL, so state locks never nest.
func statePath(address *url.URL) string {
	segments := strings.Split(strings.TrimSuffix(address.EscapedPath(), "/"), "/")
	for i, escaped := range segments {
		plain, _ := url.PathUnescape(escaped) // EscapedPath returns a valid encoding
		segments[i] = escapeSegment.Replace(plain)
	}
	path := strings.Join(segments, "/") + "/#state"
	if address.RawQuery != "" {
		path += "?" + escapeSegment.Replace(address.RawQuery)
	}
	return path
}

// lockState acquires the lock without waiting and without a TTL. It returns a *lockedError if someone else holds it.
func (c *call) lockState(path string, info lockInfo) error {
	secret := serve.ScopedSecretPrefix + rand.Text()
	value, err := json.Marshal(stateLock{lockInfo: info, Secret: secret})
	if err != nil {
		return invalid("invalid Terraform lock info: %v", err)
	}
	host := c.host()
	if i := strings.LastIndexByte(info.Who, '@'); i >= 0 { // Terraform defines Who as user@hostname
		host = truncate(info.Who[i+1:], engine.MaxHostBytes)
	}
	_, _, err = c.claim(c, &lockstepv1.AcquireLease{
		Secret: []byte(secret), Label: c.label("Terraform run by " + info.Who), Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, Data: value,
		Host: host, ClientKind: lockstepv1.ClientKindTerraform,
	}, false /* poll */)
	if reasonOf(err) != lockstepv1.Reason_REASON_HELD {
		return err // do not withdraw the lease if the outcome is unknown, because a retry may be using it
	}
	holder, err := c.stateHolder(path)
	if err != nil {
		return err
	}
	if holder.Secret != "" && holder.ID == info.ID { // the response to an earlier attempt was lost, or another principal has copied the ID
		if _, err := c.ask(c, frameOf(&lockstepv1.ExtendLease{Secret: []byte(holder.Secret), Token: holder.token})); reasonOf(err) == 0 {
			return err
		}
	}
	return &lockedError{holder.lockInfo}
}

// unlockState releases the lock if it has the given ID. Releasing another principal's lock requires
// the "force" permission.
func (c *call) unlockState(path, id string) error {
	holder, err := c.stateHolder(path)
	switch {
	case err != nil || holder.token == 0: // already released, possibly by an earlier attempt
		return err
	case holder.Secret == "" || id != holder.ID:
		return &lockedError{holder.lockInfo}
	}
	_, err = c.ask(c, frameOf(&lockstepv1.ReleaseLease{Secret: []byte(holder.Secret), Token: holder.token}))
	if reasonOf(err) != lockstepv1.Reason_REASON_LEASE_UNKNOWN {
		return err
	}
	return c.force(path, holder.token)
}

// force revokes a grant immediately. It opens a temporary session, because only sessions can revoke.
func (c *call) force(path string, token uint64) error {
	secret := rand.Text()
	response, err := c.ask(c, frameOf(&lockstepv1.OpenSession{
		Secret: []byte(secret), TtlNs: int64(engine.DefaultTTL), GraceNs: int64(time.Second), Label: c.label("Terraform"), Host: c.host(),
	}))
	if err != nil {
		return err
	}
	c.sessions = []session{{response.GetSessionOpened().GetSession(), secret}}
	header := &lockstepv1.RequestHeader{Session: c.sessions[0].id, Sequence: 1}
	_, err = c.ask(c, frameOf(&lockstepv1.Revoke{Header: header, Path: path, Token: token, Immediate: true, Reason: "force-unlock"}))
	header.Sequence++
	_, _ = c.ask(c, frameOf(&lockstepv1.EndSession{Header: header})) // if this fails, the session expires on its own
	return err
}

// stateHolder returns a description of the lock holder. The token is 0 if the lock is free. The ID is
// never empty, because Terraform does not retry if the ID is missing.
func (c *call) stateHolder(path string) (holder stateLock, err error) {
	response, err := c.ask(c, frameOf(&lockstepv1.Explain{Path: path, Limit: 1}))
	lock := response.GetExplanation().GetLock()
	value := lock.GetValue()
	if value.GetGrantToken() != 0 && json.Unmarshal(value.GetData(), &holder) == nil && strings.HasPrefix(holder.Secret, serve.ScopedSecretPrefix) {
		holder.token, holder.Path = value.GetGrantToken(), cmp.Or(holder.Path, path)
		return holder, nil
	}
	// Non-Terraform clients lock the URL path itself.
	if len(lock.GetHolders()) == 0 && err == nil {
		path = lockpath.Parent(path)
		response, _ = c.ask(c, frameOf(&lockstepv1.Explain{Path: path, Limit: 1})) // best effort
		lock = response.GetExplanation().GetLock()
	}
	holder = stateLock{lockInfo: lockInfo{ID: "none", Path: path, Info: "see `lockstep explain " + prose.ShellArg(path, "PATH") + "`"}}
	for _, g := range lock.GetHolders()[:min(1, len(lock.GetHolders()))] {
		holder.token, holder.Created = g.GetToken(), c.conn.clock.Now().Add(-time.Duration(lock.GetNowNs()-g.GetGrantedAtNs())).UTC()
		for _, s := range response.GetExplanation().GetSessions() {
			if s.GetSession() == g.GetSession() {
				holder.Who = s.GetPrincipal() + " (" + s.GetLabel() + ")"
			}
		}
	}
	return holder, err
}
