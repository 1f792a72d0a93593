package authz

import (
	"fmt"
	"strings"
)

// Permissions is a set of operations that a principal may perform on a path and its descendants.
type Permissions uint8

// The individual permissions. Each one implies Read, because using a lock reveals its state.
const (
	// Read allows listing, explaining and watching locks, with their holders, waiters and values.
	Read Permissions = 1 << 0
	// Acquire allows acquiring and converting locks. Releasing a lock needs no permission.
	Acquire Permissions = 1 << 1
	// Value allows writing lock values.
	Value Permissions = 1 << 2
	// Force allows revoking locks held by other clients.
	Force Permissions = 1 << 3
	// Admin implies all other permissions and allows setting namespace policies. A principal with Admin
	// on "/" is an operator and can also change members, permissions and quotas.
	Admin Permissions = 1 << 4

	allPermissions = Read | Acquire | Value | Force | Admin
)

var permissionNames = [...]string{"read", "acquire", "value", "force", "admin"}

// Valid reports whether the set is non-empty and contains only known permissions.
func (p Permissions) Valid() bool { return p != 0 && p&^allPermissions == 0 }

func (p Permissions) withImplied() Permissions {
	switch {
	case p&Admin != 0:
		return allPermissions
	case p != 0:
		return p | Read
	default:
		return 0
	}
}

// String returns the permission names, separated by commas.
func (p Permissions) String() string {
	var names []string
	for i, name := range permissionNames {
		if p&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	if p&^allPermissions != 0 {
		names = append(names, fmt.Sprintf("unknown(%d)", uint8(p&^allPermissions)))
	}
	return strings.Join(names, ",")
}
