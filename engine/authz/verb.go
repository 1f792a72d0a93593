package authz

import (
	"fmt"
	"strings"
)

// Permissions is a set of things that a principal may do at a path and everywhere below it.
type Permissions uint8

// The verbs. Every verb includes Read, because nobody can use a lock without learning about it.
const (
	// Read allows listing, explaining and watching locks, with their holders, waiters and values.
	Read Permissions = 1 << 0
	// Acquire allows acquiring and converting locks. Releasing what one holds needs no permission.
	Acquire Permissions = 1 << 1
	// Value allows writing the values of locks.
	Value Permissions = 1 << 2
	// Force allows taking locks away from others.
	Force Permissions = 1 << 3
	// Admin includes all other verbs, and allows setting the policy of the namespace. At "/" it
	// makes the principal an operator, who may change members, permissions and quotas.
	Admin Permissions = 1 << 4

	all = Read | Acquire | Value | Force | Admin
)

var verbNames = [...]string{"read", "acquire", "value", "force", "admin"}

// Valid reports whether the set contains at least one verb and no unknown one.
func (v Permissions) Valid() bool { return v != 0 && v&^all == 0 }

// include returns the set with all verbs that it includes.
func (v Permissions) include() Permissions {
	switch {
	case v&Admin != 0:
		return all
	case v != 0:
		return v | Read
	default:
		return 0
	}
}

// String returns the names of the verbs, separated by commas.
func (v Permissions) String() string {
	var names []string
	for i, name := range verbNames {
		if v&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	if v&^all != 0 {
		names = append(names, fmt.Sprintf("unknown(%d)", uint8(v&^all)))
	}
	return strings.Join(names, ",")
}
