package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/transport"
)

// Permissions is a set of permissions that apply to a path and its descendants.
type Permissions uint8

// Every permission includes PermissionRead.
const (
	// PermissionRead allows listing, explaining and watching locks.
	PermissionRead Permissions = 1
	// PermissionAcquire allows acquiring and converting locks. Releasing a lock is always allowed.
	PermissionAcquire Permissions = 2
	// PermissionValue allows writing values.
	PermissionValue Permissions = 4
	// PermissionForce allows revoking and breaking other clients' locks.
	PermissionForce Permissions = 8
	// PermissionAdmin includes all other permissions and allows changing namespace rules. A principal
	// with PermissionAdmin on "/" is an operator.
	PermissionAdmin Permissions = 16
)

var permissionNames = [...]string{"read", "acquire", "value", "force", "admin"}

// String returns a comma-separated list of permission names.
func (p Permissions) String() string {
	var names []string
	for i, name := range permissionNames {
		if p&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// MarshalText implements encoding.TextMarshaler.
func (p Permissions) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Permissions) UnmarshalText(text []byte) (err error) {
	*p, err = ParsePermissions(string(text))
	return err
}

// ParsePermissions parses a comma-separated list of permission names. It returns [client.ErrInvalid]
// for an unknown name.
func ParsePermissions(s string) (r Permissions, err error) {
	for name := range strings.SplitSeq(s, ",") {
		i := slices.Index(permissionNames[:], strings.TrimSpace(name))
		if i < 0 {
			detail := fmt.Sprintf("unknown permission %q: must be one or more of %s", name, strings.Join(permissionNames[:], ", "))
			return 0, &client.Error{Err: client.ErrInvalid, Detail: detail}
		}
		r |= 1 << i
	}
	return r, nil
}

// ACL is a cluster's access control list. If it has no rules, all requests are allowed. Otherwise a
// request is denied unless a rule allows it. Rules are additive, and there are no deny rules.
type ACL struct {
	Rules   []AccessRule         `json:"rules"`
	Quotas  []Quota              `json:"quotas"`
	Revoked []RevokedCertificate `json:"revoked"`
}

// AccessRule grants permissions on Path and its descendants.
type AccessRule struct {
	// Principal is the name in the client certificate. A trailing "*" matches any suffix.
	Principal   string      `json:"principal"`
	Path        string      `json:"path"`
	Permissions Permissions `json:"permissions"`
}

// Quota limits the resources that each matching principal can use. A zero limit is inherited from the
// next most specific quota.
type Quota struct {
	// Principal is a name or pattern. See AccessRule.Principal.
	Principal string `json:"principal,omitempty"`
	// Namespace can be set instead of Principal to limit the total usage of a namespace across all
	// principals. "/" sets the default for all namespaces.
	Namespace string `json:"namespace,omitempty"`
	Sessions  uint32 `json:"sessions,omitempty"`
	// Locks and Waiters limit the number of held locks and queued requests.
	Locks   uint32 `json:"locks,omitempty"`
	Waiters uint32 `json:"waiters,omitempty"`
	// Watches limits the number of open watches, and Requests limits the number of requests per second.
	// Both are enforced per node.
	Watches  uint32 `json:"watches,omitempty"`
	Requests uint32 `json:"requests,omitempty"`
	// PriorityBelow is an exclusive upper limit on request priority.
	PriorityBelow uint32 `json:"priority_below,omitempty" yaml:"priority_below"`
	// Limiters and Runs limit the number of active rate limiters and run records. They also apply to
	// namespace quotas.
	Limiters uint32 `json:"limiters,omitempty"`
	Runs     uint32 `json:"runs,omitempty"`
}

// Access is an access control list together with the caller's identity.
type Access struct {
	ACL
	// Version increases with every change. It is 0 if no list was ever set.
	Version uint64 `json:"version"`
	// Principal is the caller's name. Non-operators only see the ACL entries that apply to them.
	Principal string `json:"principal"`
	Operator  bool   `json:"operator"`
	// Usage lists resource usage per principal, highest first. Non-operators only see their own usage.
	Usage []Usage `json:"usage"`
	// Passwords is sorted by ID. It is only returned to operators.
	Passwords []Password      `json:"passwords,omitempty"`
	ReadInfo  client.ReadInfo `json:"-"`
}

// Access returns the cluster's ACL and the caller's identity. It returns the same errors as
// [client.Client.ListLocks].
func (a *Client) Access(ctx context.Context, opts ...client.ReadOption) (*Access, error) {
	const op = "read permissions"
	f, err := a.backend.Read(ctx, op, "", opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetAcl{GetAcl: &lockstepv1.GetACL{Consistency: p.Consistency}}}
	})
	m, err := expectResponse(op, f.GetAcl(), err)
	if err != nil {
		return nil, err
	}
	result := access(m)
	result.ReadInfo = a.backend.ReadInfo(m.GetReadInfo())
	return result, nil
}

// SetACL replaces the access rules and quotas, provided that the ACL is still at the given version.
// Revocations are added as in [Client.RevokeCredentials]. Held locks and passwords are unaffected, but
// queued requests fail with [client.ErrNotPermitted] if their principal loses access.
//
// Unless allowLockout is set, SetACL rejects an ACL that has no rules, removes the caller's operator
// access, or revokes a member's certificate. It always rejects an ACL that would leave no operators.
//
// Errors:
//   - [client.ErrInvalid]: the ACL is invalid or was changed concurrently ([client.ReasonValueChanged]).
//   - [client.ErrInvalid] with [client.ReasonLockout]: one of the lockout checks failed.
//   - [client.ErrNotPermitted]: the caller is not an operator.
//   - [client.ErrUnavailable]: no leader responded in time.
//   - [client.ErrOutcomeUnknown], [client.ErrSessionExpired]: the change may have taken effect.
func (a *Client) SetACL(ctx context.Context, list ACL, version uint64, allowLockout bool) error {
	if err := a.checkACLStrings("set permissions", &list); err != nil {
		return err
	}
	return a.setACL(ctx, "set permissions", &lockstepv1.SetACL{Acl: wireACL(&list), Version: version, AllowLockout: allowLockout})
}

func (a *Client) setACL(ctx context.Context, op string, m *lockstepv1.SetACL) error {
	if err := checkACLSize(op, m); err != nil {
		return err
	}
	f, err := a.backend.Write(ctx, op, "", true /* withdraw */, func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m.Header = h
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: m}}
	})
	_, err = expectResponse(op, f.GetDone(), err)
	return err
}

// checkACLSize rejects a request that is too large for a node to decode. The node would close the stream
// without knowing which request to fail, so the client would retry until it timed out.
func checkACLSize(op string, m *lockstepv1.SetACL) error {
	const headerAllowance = 256 // an upper bound on the bytes and fields around m
	data, err := proto.Marshal(m)
	if err != nil {
		return &client.Error{Op: op, Err: client.ErrInvalid, Detail: err.Error()}
	}
	if len(data)+headerAllowance <= transport.MaxRequestBytes &&
		transport.CountProtoValues(data, m.ProtoReflect().Descriptor())+headerAllowance <= transport.MaxRequestProtoValues {
		return nil
	}
	acl := m.GetAcl()
	return &client.Error{Op: op, Err: client.ErrInvalid, Detail: fmt.Sprintf(
		"%d rules, %d quotas and %d revocations exceed the limit of %d bytes or %d fields per request: "+
			"use patterns for principals, and add revocations in batches",
		len(acl.GetRules()), len(acl.GetQuotas()), len(acl.GetRevoked()), transport.MaxRequestBytes, transport.MaxRequestProtoValues)}
}

// checkACLStrings returns an error if any string in the ACL is too long or is not valid UTF-8.
func (a *Client) checkACLStrings(op string, l *ACL) (err error) {
	for _, r := range l.Rules {
		err = cmp.Or(err, a.backend.CheckString(op, "the principal and the path", r.Principal+r.Path))
	}
	for _, q := range l.Quotas {
		err = cmp.Or(err, a.backend.CheckString(op, "the principal and the namespace", q.Principal+q.Namespace))
	}
	for _, r := range l.Revoked {
		err = cmp.Or(err, a.backend.CheckString(op, "the principal and the serial number", r.Principal+r.Serial+r.Password))
	}
	return err
}
