package history

import (
	"fmt"
	"slices"
	"strings"
)

// Permissions is a set of permissions, numbered as in lockstep.v1.AccessRule.
type Permissions uint8

// Permissions that an ACL can grant.
const (
	PermissionRead    Permissions = 1
	PermissionAcquire Permissions = 2
	PermissionWrite   Permissions = 4
	PermissionForce   Permissions = 8
	PermissionAdmin   Permissions = 16
)

var permissionNames = []string{"read", "acquire", "value", "force", "admin"}

// String returns the names of the permissions, separated by commas.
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
func (p Permissions) MarshalText() ([]byte, error) {
	if p >= 1<<len(permissionNames) {
		return nil, fmt.Errorf("%w: the number %d is not a set of %q", ErrInvalidValue, uint8(p), permissionNames)
	}
	return []byte(p.String()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Permissions) UnmarshalText(text []byte) error {
	*p = 0
	if len(text) == 0 {
		return nil
	}
	for name := range strings.SplitSeq(string(text), ",") {
		i := slices.Index(permissionNames, name)
		if i < 0 {
			return fmt.Errorf("%w: %q is not one of %q", ErrInvalidValue, name, permissionNames)
		}
		*p |= 1 << i
	}
	return nil
}
