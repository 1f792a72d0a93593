package federation

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"

	"lockstep/client/admin"
)

// shareRevocations calls mergeRevocations for all reachable clusters, including inactive ones.
func (o *Operator) shareRevocations(ctx context.Context, s *Status, copied func(Difference)) error {
	var reachable []*cluster
	for _, m := range s.Clusters {
		if m.Err == nil {
			reachable = append(reachable, o.clusters[m.Name])
		}
	}
	return mergeRevocations(ctx, reachable, copied)
}

// mergeRevocations copies all revocations and the strictest password limits to every cluster. Limits are not
// copied from inactive to active clusters, because a backup may predate a password extension. Nothing is copied
// from an untrusted cluster (see isTrustedAmong). copied may be nil.
func mergeRevocations(ctx context.Context, all []*cluster, copied func(Difference)) error {
	// Repeat until nothing changes, because applying a revocation can revoke passwords, and those
	// revocations must be copied too.
	for range maxRounds {
		lists := make([]*admin.Access, len(all))
		for i, c := range all {
			list, err := readAccess(ctx, c.client)
			if err != nil {
				return c.wrap(err)
			}
			lists[i] = list
		}
		var failed error
		changed := false
		for i, c := range all {
			for k, source := range all {
				if !source.isTrustedAmong(all) {
					continue
				}
				part, err := c.restrict(ctx, source, lists[i], lists[k])
				failed = errors.Join(failed, c.wrap(err))
				if err != nil || part == "" {
					continue
				}
				changed = true
				if copied != nil {
					copied(Difference{Cluster: c.name, OtherCluster: source.name, Settings: []string{part}})
				}
			}
		}
		if !changed {
			return failed
		}
	}
	return reject("revocations or password limits keep changing: try again")
}

// isTrustedAmong reports whether c's revocations may be copied to other clusters. A cluster without routes
// started without the federation's revocations, so a revoked operator may have written to it. It is only
// trusted if no cluster has more recent data.
func (c *cluster) isTrustedAmong(all []*cluster) bool {
	return !slices.ContainsFunc(all, func(other *cluster) bool { return other.recency() > c.recency() })
}

// checkRevocationsKnown returns an error if c is untrusted and has a revocation that source lacks.
// Revocations cannot be deleted, so it would spread as soon as c is active.
func (c *cluster) checkRevocationsKnown(ctx context.Context, source *cluster) error {
	if c.isTrustedAmong([]*cluster{source}) {
		return nil
	}
	have, err := readAccess(ctx, c.client)
	if err != nil {
		return c.wrap(err)
	}
	known, err := readAccess(ctx, source.client)
	if err != nil {
		return source.wrap(err)
	}
	// A cluster that has a revoked password adds one entry for it, labeled with the password's principal.
	mayRelabel := map[string]bool{}
	for _, r := range known.Revoked {
		mayRelabel[r.Password] = r.Password != ""
	}
	for _, r := range known.Missing(have.Revoked) {
		if !mayRelabel[r.Password] {
			return reject("cluster %s has no routes, but has revocations that are missing in %s, such as %q. A revoked operator key may "+
				"have added them: recreate %[1]s, either empty or from its backup. If you added them yourself, repeat them on %[2]s instead",
				c.name, source.name, cmp.Or(r.Password, r.Serial, r.Principal))
		}
		delete(mayRelabel, r.Password)
	}
	return nil
}

// restrict copies missing revocations or stricter password limits from source to c. It stores c's new
// ACL in *have, and returns the name of the setting that changed, if any.
func (c *cluster) restrict(ctx context.Context, source *cluster, have, wanted *admin.Access) (part string, err error) {
	missing := have.Missing(wanted.Revoked)
	differing := slices.DeleteFunc(slices.Clone(wanted.Passwords), func(p admin.Password) bool {
		own, found := findPassword(have.Passwords, p.ID)
		return !found || samePassword(own, p)
	})
	switch {
	case len(missing) > 0:
		part = "revocations"
		err = c.admin.RevokeCredentials(ctx, missing, true /* allowLockout */)
	case len(differing) > 0 && (source.isActive() || !c.isActive()):
		part = "passwords"
		for _, p := range differing {
			err = errors.Join(err, c.admin.CopyPassword(ctx, source.admin, p.ID))
		}
	default:
		return "", nil
	}
	if err != nil {
		return "", err
	}
	now, err := readAccess(ctx, c.client)
	if err != nil {
		return "", err
	}
	if len(missing) == 0 && reflect.DeepEqual(now.Passwords, have.Passwords) {
		return "", nil // c's limits were already stricter
	}
	*have = *now
	return part, nil
}
