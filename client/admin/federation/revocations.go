package federation

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"

	"lockstep/client/admin"
)

// syncRevocations calls mergeRevocations for all reachable clusters, including inactive ones.
func (o *Operator) syncRevocations(ctx context.Context, s *Status, onCopied func(SettingsDifference)) error {
	var reachable []*clusterConn
	for _, m := range s.Clusters {
		if m.Err == nil {
			reachable = append(reachable, o.connsByName[m.Name])
		}
	}
	return mergeRevocations(ctx, reachable, onCopied)
}

// mergeRevocations copies all revocations and the strictest password limits to every cluster. Limits are not
// copied from inactive to active clusters, because a backup may predate a password extension. Nothing is copied
// from an untrusted cluster (see isTrustedForRevocations). onCopied may be nil.
func mergeRevocations(ctx context.Context, all []*clusterConn, onCopied func(SettingsDifference)) error {
	// Repeat until nothing changes, because applying a revocation can revoke passwords, and those
	// revocations must be copied too.
	for range maxConflictRetries {
		lists := make([]*admin.Access, len(all))
		for i, c := range all {
			list, err := readACL(ctx, c.client)
			if err != nil {
				return c.wrapError(err)
			}
			lists[i] = list
		}
		var joinedErr error
		changed := false
		for i, c := range all {
			for k, source := range all {
				if !source.isTrustedForRevocations(all) {
					continue
				}
				setting, err := c.copyRestrictions(ctx, source, lists[i], lists[k])
				joinedErr = errors.Join(joinedErr, c.wrapError(err))
				if err != nil || setting == "" {
					continue
				}
				changed = true
				if onCopied != nil {
					onCopied(SettingsDifference{Cluster: c.name, OtherCluster: source.name, Settings: []string{setting}})
				}
			}
		}
		if !changed {
			return joinedErr
		}
	}
	return newRouteConflictError("revocations or password limits keep changing: try again")
}

// isTrustedForRevocations reports whether c's revocations may be copied to other clusters. A cluster without routes
// started without the federation's revocations, so a revoked operator may have written to it. It is only
// trusted if no cluster has more recent data.
func (c *clusterConn) isTrustedForRevocations(all []*clusterConn) bool {
	return !slices.ContainsFunc(all, func(other *clusterConn) bool { return other.dataRecencyRank() > c.dataRecencyRank() })
}

// checkRevocationsKnown returns an error if c is untrusted and has a revocation that source lacks.
// Revocations cannot be deleted, so it would spread as soon as c is active.
func (c *clusterConn) checkRevocationsKnown(ctx context.Context, source *clusterConn) error {
	if c.isTrustedForRevocations([]*clusterConn{source}) {
		return nil
	}
	have, err := readACL(ctx, c.client)
	if err != nil {
		return c.wrapError(err)
	}
	known, err := readACL(ctx, source.client)
	if err != nil {
		return source.wrapError(err)
	}
	// A cluster that has a revoked password adds one entry for it, labeled with the password's principal.
	mayRelabel := map[string]bool{}
	for _, r := range known.Revoked {
		mayRelabel[r.Password] = r.Password != ""
	}
	for _, r := range known.MissingRevocations(have.Revoked) {
		if !mayRelabel[r.Password] {
			return newRouteConflictError(
				"cluster %s has no routes, but has revocations that are missing in %s, such as %q. A revoked operator key may "+
					"have added them: recreate %[1]s, either empty or from its backup. If you added them yourself, repeat them on %[2]s instead",
				c.name, source.name, cmp.Or(r.Password, r.Serial, r.Principal))
		}
		delete(mayRelabel, r.Password)
	}
	return nil
}

// copyRestrictions copies missing revocations or stricter password limits from source to c. It stores c's new
// ACL in *have, and returns the name of the setting that changed, if any.
func (c *clusterConn) copyRestrictions(ctx context.Context, source *clusterConn, have, wanted *admin.Access) (setting string, err error) {
	missing := have.MissingRevocations(wanted.Revoked)
	differing := slices.DeleteFunc(slices.Clone(wanted.Passwords), func(p admin.Password) bool {
		own, found := findPassword(have.Passwords, p.ID)
		return !found || samePassword(own, p)
	})
	switch {
	case len(missing) > 0:
		setting = "revocations"
		err = c.admin.RevokeCredentials(ctx, missing, true /* allowLockout */)
	case len(differing) > 0 && (source.isActive() || !c.isActive()):
		setting = "passwords"
		for _, p := range differing {
			err = errors.Join(err, c.admin.CopyPassword(ctx, source.admin, p.ID))
		}
	default:
		return "", nil
	}
	if err != nil {
		return "", err
	}
	updated, err := readACL(ctx, c.client)
	if err != nil {
		return "", err
	}
	if len(missing) == 0 && reflect.DeepEqual(updated.Passwords, have.Passwords) {
		return "", nil // c's limits were already stricter
	}
	*have = *updated
	return setting, nil
}
