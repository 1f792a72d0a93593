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

// terraformLockInfo is Terraform's description of a lock holder.
type terraformLockInfo struct {
	ID, Operation, Info, Who, Version string
	Created                           time.Time
	Path                              string
}

// terraformLockValue is the value of a lock that Terraform holds. The secret is empty for other holders.
type terraformLockValue struct {
	terraformLockInfo
	Secret string
	token  uint64
}

type stateLockedError struct{ terraformLockInfo }

func (l *stateLockedError) Error() string { return "locked by " + l.Who }

func isTerraformRequest(r *http.Request) bool { return r.Method == "LOCK" || r.Method == "UNLOCK" }

// serveTerraform handles the methods LOCK and UNLOCK.
func serveTerraform(w http.ResponseWriter, r *http.Request) {
	c := callFromContext(r.Context())
	var info terraformLockInfo
	var err error
	switch {
	case r.Method == "UNLOCK" && len(c.body) == 0: // `terraform force-unlock` omits the ID, so it could unlock an active run
		err = invalidf("missing lock ID: find the lock with `lockstep locks` and release it with `lockstep release --force`")
	case json.Unmarshal(c.body, &info) != nil || info.ID == "":
		err = invalidf("invalid Terraform lock info: expected a JSON object with an ID")
	case r.Method == "LOCK":
		err = c.lockTerraformState(terraformLockPath(r.URL), info)
	default:
		err = c.unlockTerraformState(terraformLockPath(r.URL), info)
	}
	if locked, ok := errors.AsType[*stateLockedError](err); ok {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(errorReasonHeader, "held")
		w.WriteHeader(http.StatusLocked)
		_ = json.NewEncoder(w).Encode(locked.terraformLockInfo) // fails only if the client is gone
	} else if err != nil {
		writeError(w, r, err)
	}
}

var pathSegmentEscaper = strings.NewReplacer("%", "%25", "/", "%2F", "#", "%23")

// terraformLockPath returns the lock path for a state URL. The lock is a child of the URL path, so ACLs on
// that path apply. The last segment cannot be produced by any URL, so state locks never nest.
func terraformLockPath(address *url.URL) string {
	segments := strings.Split(strings.TrimSuffix(address.EscapedPath(), "/"), "/")
	for i, escaped := range segments {
		plain, _ := url.PathUnescape(escaped) // EscapedPath returns a valid encoding
		segments[i] = pathSegmentEscaper.Replace(plain)
	}
	path := strings.Join(segments, "/") + "/#state"
	if address.RawQuery != "" {
		path += "?" + pathSegmentEscaper.Replace(address.RawQuery)
	}
	return path
}

// lockTerraformState acquires the lock without waiting and without a TTL. It returns a
// *stateLockedError if someone else holds it.
func (c *apiCall) lockTerraformState(path string, info terraformLockInfo) error {
	secret := serve.ScopedSecretPrefix + rand.Text()
	value, err := json.Marshal(terraformLockValue{terraformLockInfo: info, Secret: secret})
	if err != nil {
		return invalidf("invalid Terraform lock info: %v", err)
	}
	host := c.clientHost()
	if i := strings.LastIndexByte(info.Who, '@'); i >= 0 { // Terraform defines Who as user@hostname
		host = truncateUTF8(info.Who[i+1:], engine.MaxHostBytes)
	}
	_, _, err = c.awaitLeaseGrant(c, &lockstepv1.AcquireLease{
		Secret: []byte(secret), Label: c.clientLabel("Terraform run by " + info.Who), Path: path,
		Mode: lockstepv1.Mode_MODE_EXCLUSIVE, Data: value,
		Host: host, ClientKind: lockstepv1.ClientKindTerraform,
	}, false /* poll */)
	if rejectionReason(err) != lockstepv1.Reason_REASON_HELD {
		return err // do not withdraw the lease if the outcome is unknown, because a retry may be using it
	}
	holder, err := c.terraformLockHolder(path)
	if err != nil {
		return err
	}
	if holder.Secret != "" && holder.ID == info.ID { // the response to an earlier attempt was lost, or another principal has copied the ID
		if _, err := c.send(c, newClientFrame(&lockstepv1.ExtendLease{
			Secret: []byte(holder.Secret), Token: holder.token,
		})); rejectionReason(err) == 0 {
			return err
		}
	}
	return &stateLockedError{holder.terraformLockInfo}
}

// unlockTerraformState releases the lock if it has the given ID. Releasing another principal's lock requires
// the "force" permission.
func (c *apiCall) unlockTerraformState(path string, info terraformLockInfo) error {
	isForceUnlock := info.Created.IsZero() // `tofu force-unlock` sends only the ID
	holder, err := c.terraformLockHolder(path)
	switch {
	case err != nil || holder.token == 0: // already released, possibly by an earlier attempt
		return err
	case info.ID != holder.ID && !isForceUnlock: // likewise, and the next holder has acquired it since
		return nil
	case holder.Secret == "" || info.ID != holder.ID:
		return &stateLockedError{holder.terraformLockInfo}
	}
	_, err = c.send(c, newClientFrame(&lockstepv1.ReleaseLease{Secret: []byte(holder.Secret), Token: holder.token}))
	if rejectionReason(err) != lockstepv1.Reason_REASON_LEASE_UNKNOWN {
		return err
	}
	return c.forceRevokeGrant(path, holder.token)
}

// forceRevokeGrant revokes a grant immediately. It opens a temporary session, because only sessions can revoke.
func (c *apiCall) forceRevokeGrant(path string, token uint64) error {
	secret := rand.Text()
	response, err := c.send(c, newClientFrame(&lockstepv1.OpenSession{
		Secret: []byte(secret), TtlNs: int64(engine.DefaultTTL), GraceNs: int64(time.Second),
		Label: c.clientLabel("Terraform"), Host: c.clientHost(),
	}))
	if err != nil {
		return err
	}
	c.sessionCreds = []sessionCredential{{response.GetSessionOpened().GetSession(), secret}}
	header := &lockstepv1.RequestHeader{Session: c.sessionCreds[0].id, Sequence: 1}
	_, err = c.send(c, newClientFrame(&lockstepv1.Revoke{Header: header, Path: path, Token: token, Immediate: true, Reason: "force-unlock"}))
	header.Sequence++
	_, _ = c.send(c, newClientFrame(&lockstepv1.EndSession{Header: header})) // if this fails, the session expires on its own
	return err
}

// terraformLockHolder returns a description of the lock holder. The token is 0 if the lock is free. The ID is
// never empty, because Terraform does not retry if the ID is missing.
func (c *apiCall) terraformLockHolder(path string) (holder terraformLockValue, err error) {
	response, err := c.send(c, newClientFrame(&lockstepv1.Explain{Path: path, Limit: 1}))
	lock := response.GetExplanation().GetLock()
	value := lock.GetValue()
	if value.GetGrantToken() != 0 && json.Unmarshal(value.GetData(), &holder) == nil &&
		strings.HasPrefix(holder.Secret, serve.ScopedSecretPrefix) {
		holder.token, holder.Path = value.GetGrantToken(), cmp.Or(holder.Path, path)
		return holder, nil
	}
	// Non-Terraform clients lock the URL path itself.
	if len(lock.GetHolders()) == 0 && err == nil {
		path = lockpath.Parent(path)
		response, _ = c.send(c, newClientFrame(&lockstepv1.Explain{Path: path, Limit: 1})) // best effort
		lock = response.GetExplanation().GetLock()
	}
	holder = terraformLockValue{
		terraformLockInfo: terraformLockInfo{ID: "none", Path: path, Info: "see `lockstep explain " + prose.SafeShellArg(path, "PATH") + "`"},
	}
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
