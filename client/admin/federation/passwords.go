package federation

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"lockstep/client/admin"
	"lockstep/internal/prose"
)

func samePassword(a, b admin.Password) bool { return reflect.DeepEqual(a, b) }

func findPassword(in []admin.Password, id string) (p admin.Password, found bool) {
	if i := slices.IndexFunc(in, func(p admin.Password) bool { return p.ID == id }); i >= 0 {
		return in[i], true
	}
	return admin.Password{}, false
}

// copyPasswords copies passwords from source to c. If both have the same password, the stricter limits
// apply. However, an active cluster's limits always replace limits restored from a backup.
func (c *clusterConn) copyPasswords(ctx context.Context, source *clusterConn) error {
	have, err := readACL(ctx, c.client)
	if err != nil {
		return err
	}
	wanted, err := readACL(ctx, source.client)
	if err != nil {
		return source.wrapError(err)
	}
	for _, p := range wanted.Passwords {
		switch own, found := findPassword(have.Passwords, p.ID); {
		case samePassword(own, p):
		case found && source.isActive() && !c.isActive():
			_, err = c.admin.LimitPassword(ctx, p.ID, func(limits *admin.PasswordLimits) {
				if reflect.DeepEqual(*limits, own.PasswordLimits) { // otherwise an operator has just changed them
					*limits = p.PasswordLimits
				}
			})
		default:
			err = c.admin.CopyPassword(ctx, source.admin, p.ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkNoUntrustedPasswords returns an error if c has a password that no trusted cluster has. An operator
// must resolve this, because the password may be legitimate or may have been issued by an attacker
// while c was missing a revocation.
func (c *clusterConn) checkNoUntrustedPasswords(ctx context.Context, trusted []*clusterConn) error {
	have, err := readACL(ctx, c.client)
	if err != nil {
		return c.wrapError(err)
	}
	var known []admin.Password
	var names, unknown []string
	for _, other := range trusted {
		list, err := readACL(ctx, other.client)
		if err != nil {
			return other.wrapError(err)
		}
		known, names = append(known, list.Passwords...), append(names, other.name)
	}
	for _, p := range have.Passwords {
		if _, found := findPassword(known, p.ID); !found {
			unknown = append(unknown, fmt.Sprintf("%s of %q", p.ID, p.Principal))
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	keep := "lockstep passwords issue PRINCIPAL --file FILE"
	if c.isActive() {
		keep = "lockstep routes sync --from " + prose.SafeShellArg(c.name, "CLUSTER")
	}
	return newRouteConflictError(
		"cluster %s has passwords that are missing in %s (%s): keep them with `%s`, or run `lockstep passwords revoke ID`",
		c.name, strings.Join(names, ", "), strings.Join(unknown, ", "), keep)
}
