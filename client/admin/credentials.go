package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

const maxRevocationsPerRequest = 256

// RevokedCertificate permanently revokes credentials. Exactly one of Serial, IssuedBefore and Password is set.
type RevokedCertificate struct {
	// Principal is a name or pattern (see AccessRule) if IssuedBefore is set. It matches node certificates
	// only if it starts with "node/". If Serial or Password is set, Principal is informational.
	Principal string `json:"principal,omitempty"`
	// Serial revokes the certificate with this serial number, in lowercase hex without leading zeros.
	Serial string `json:"serial,omitempty"`
	// IssuedBefore revokes all certificates and passwords issued before this time, truncated to seconds.
	IssuedBefore time.Time `json:"before,omitzero" yaml:"before"`
	// Password revokes the password with this ID.
	Password string `json:"password,omitempty"`
}

// MissingRevocations returns the revocations that are not already in the ACL, without duplicates.
func (acl *ACL) MissingRevocations(revocations []RevokedCertificate) (missing []RevokedCertificate) {
	key := func(r RevokedCertificate) [3]string { return [...]string{r.Principal, r.Serial, r.Password} }
	have := map[[3]string]int64{}
	for _, r := range acl.Revoked {
		have[key(r)] = r.IssuedBefore.Unix()
	}
	latestFirst := func(a, b RevokedCertificate) int { return b.IssuedBefore.Compare(a.IssuedBefore) }
	for _, r := range slices.SortedStableFunc(slices.Values(revocations), latestFirst) {
		if before, found := have[key(r)]; !found || before < r.IssuedBefore.Unix() {
			have[key(r)] = r.IssuedBefore.Unix()
			missing = append(missing, r)
		}
	}
	return missing
}

// RevokeCredentials permanently revokes credentials on one cluster. Use [Client.FindCredentials] to
// see which credentials match and to verify that every node is enforcing the revocation.
//
// A new revocation with IssuedBefore set also cancels all of the principal's queued requests, which fail with
// [client.ErrNotPermitted]. Held locks are unaffected.
//
// It returns the same errors as [Client.SetACL]. Even with allowLockout, the cluster rejects
// revocations that are dated in the future, or that would lock out the caller or a quorum of nodes.
func (a *Client) RevokeCredentials(ctx context.Context, revocations []RevokedCertificate, allowLockout bool) error {
	for {
		current, err := a.Access(ctx)
		if err != nil {
			return err
		}
		missing := current.MissingRevocations(revocations)
		if len(missing) == 0 {
			return nil
		}
		current.Revoked = missing[:min(len(missing), maxRevocationsPerRequest)]
		if err := a.SetACL(ctx, current.ACL, current.Version, allowLockout); err != nil && !errors.Is(err, client.ReasonValueChanged) {
			return err
		}
	}
}

// NodeCredentials is one node's response to [Client.FindCredentials].
type NodeCredentials struct {
	Node string
	// Responded is false if the node is unreachable. The fields below are then zero.
	Responded bool
	// ACLVersion is the ACL version in effect on the node. All connections revoked as of that version
	// have been closed.
	ACLVersion uint64
	// Now is the current time on the node's wall clock.
	Now         time.Time
	Credentials []Credential
	// Truncated is set if more credentials match than fit into a response.
	Truncated bool
}

// Credential is a certificate or a password that a node has seen since it started.
type Credential struct {
	Principal string
	// Either Serial or Password is set, as in RevokedCertificate.
	Serial, Password string
	Issued           time.Time
	// Connections is the number of open connections across all protocols.
	Connections uint32
	// IsNodeCertificate is true if this is the node's current certificate.
	IsNodeCertificate bool
}

// FindCredentials queries every member for credentials that match r, ignoring case and issue time. It
// returns [client.ErrNotPermitted] unless the caller is an operator.
func (a *Client) FindCredentials(ctx context.Context, r RevokedCertificate) (nodes []NodeCredentials, err error) {
	const op = "find credentials"
	if err := a.checkACLStrings(op, &ACL{Revoked: []RevokedCertificate{r}}); err != nil {
		return nil, err
	}
	list, err := a.getACL(ctx, op, &lockstepv1.GetACL{FindCredentials: wireRevoked(&r)})
	for _, m := range list.GetNodes() {
		nodes = append(nodes, nodeCredentials(m))
	}
	return nodes, err
}

// getACL sends a GetACL request that requires operator access.
func (a *Client) getACL(ctx context.Context, op string, m *lockstepv1.GetACL) (*lockstepv1.ACL, error) {
	f, err := a.backend.Send(ctx, op, false /* changes */, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetAcl{GetAcl: m}})
	list, err := expectResponse(op, f.GetAcl(), err)
	if err == nil && !list.GetOperator() {
		return nil, &client.Error{Op: op, Err: client.ErrNotPermitted, Reason: client.ReasonForbidden, Detail: "operator access required"}
	}
	return list, err
}
