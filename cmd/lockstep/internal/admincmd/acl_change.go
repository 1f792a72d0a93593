package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

// aclEdit computes a cluster's new rules and quotas. It returns a usage error if the entry to be
// removed does not exist.
type aclEdit func(now *admin.Access) (admin.ACL, error)

// aclChange is an ACL update for one cluster. The edit is applied to each cluster's ACL separately, so
// that a stale ACL is never copied to another cluster.
type aclChange struct {
	flags  *aclFlags
	edit   aclEdit
	revoke []admin.RevokedCertificate
	// checksVersion requires this cluster's ACL version to match the loaded file. It is only set for the
	// home cluster, because each cluster has its own version counter.
	checksVersion bool

	now    *admin.Access
	next   admin.ACL
	result render.AccessChange
	// absent holds the error from edit if the entry to be removed does not exist in this cluster.
	absent error
}

// changeACL updates the ACL on every cluster. If any cluster requires confirmation, none are updated.
func changeACL(ctx context.Context, conn *cli.Connector, out cli.Output, flags *aclFlags, edit aclEdit) error {
	conn.Label = cli.Label("acl") // identify the user, since operators may share a certificate
	return changeEverywhere(ctx, conn, func(e *everywhere) error {
		r, err := flags.resolveRevocations(ctx, e)
		if err != nil {
			return err
		}
		changes := make([]aclChange, len(e.clusters))
		e.step(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
			changes[i] = aclChange{
				flags: flags, edit: edit, revoke: r.entries, checksVersion: flags.version != 0 && c.Name() == e.client.Home().Name(),
			}
			return changes[i].plan(ctx, c)
		})
		planned := errors.Join(e.errs...)
		unchecked := flags.version != 0 && !slices.ContainsFunc(changes, func(c aclChange) bool { return c.checksVersion && c.now != nil })
		rejected := unchecked && planned != nil || errors.As(planned, new(*cli.Error))
		if !rejected && !flags.dryRun {
			rejected = applyChanges(ctx, r, changes)
		}
		result := summarize(out, changes)
		if errors.Is(e.err(), errLosses) {
			for line := range strings.Lines(render.Losses(result.Losses)) {
				out.Notef("%s", strings.TrimSpace(line))
			}
		}
		switch {
		case rejected, e.first() < 0:
			return errors.Join(e.errs...)
		case !slices.ContainsFunc(changes, func(c aclChange) bool { return c.absent == nil }):
			return changes[0].absent
		case flags.dryRun:
			for _, d := range r.connections(out) {
				out.Notef("would close %v", d)
			}
			return errors.Join(render.WriteAccessChange(out.Stdout, *flags.format, result), planned, r.unmatched("would be"))
		}
		result.Disconnected, err = r.confirm(ctx, out)
		return errors.Join(render.WriteAccessChange(out.Stdout, *flags.format, result), e.err(), err)
	})
}

func (f *aclFlags) resolveRevocations(ctx context.Context, e *everywhere) (*revocation, error) {
	if len(f.revoke) == 0 {
		return newRevocation(ctx, e, nil /* lists */), nil
	}
	r := newRevocation(ctx, e, e.readLists(ctx, "change permissions"))
	if f.untilNow {
		return r, r.addUntilNow(ctx, f.revoke[0])
	}
	fresh := f.revoke
	if f.file != "" { // an exported ACL includes old entries whose credentials the nodes no longer track
		for _, list := range r.resolver.Lists {
			fresh = list.Missing(fresh)
		}
		stored := (&admin.ACL{Revoked: fresh}).Missing(f.revoke)
		for _, list := range r.resolver.Lists {
			r.entries = append(r.entries, list.Missing(stored)...)
		}
	}
	for _, typed := range fresh {
		if err := r.add(ctx, typed); err != nil {
			return nil, err
		}
	}
	if f.unused {
		r.addReplaced()
	}
	return r, nil
}

// applyChanges applies the changes, starting with clusters in which a member would be disconnected. If
// one of those rejects the change, the others must not store it, or they would propagate it later.
func applyChanges(ctx context.Context, r *revocation, changes []aclChange) (rejected bool) {
	for _, losesMember := range []bool{true, false} {
		r.step(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
			if r.disconnectsMember(i) != losesMember {
				return nil
			}
			return changes[i].apply(ctx, c)
		})
		for i, err := range r.errs {
			if err != nil && r.disconnectsMember(i) {
				return true
			}
		}
	}
	return false
}

// pending reports whether the planned ACL differs from the current one.
func (a *aclChange) pending() bool {
	return !slices.Equal(a.now.Rules, a.next.Rules) || !slices.Equal(a.now.Quotas, a.next.Quotas) || len(a.next.Revoked) > 0
}

// summarize returns the diff for the first cluster that changes, combined with the lost permissions
// from all clusters. It also prints the affected passwords.
func summarize(out cli.Output, changes []aclChange) render.AccessChange {
	i := slices.IndexFunc(changes, func(c aclChange) bool { return c.now != nil && c.pending() })
	if i >= 0 && (changes[i].flags.dryRun || changes[i].result.Changed) {
		printAffectedPasswords(out, changes[i].now, changes[i].next)
	}
	result := changes[max(i, 0)].result
	result.Losses = nil
	for _, c := range changes {
		result.Losses = append(result.Losses, c.result.Losses...)
		result.Changed = result.Changed || c.result.Changed
	}
	return result
}

// plan computes the change without applying it.
func (a *aclChange) plan(ctx context.Context, c *client.Cluster) error {
	now, err := accessAsOperator(ctx, c, "change permissions")
	if err != nil {
		return err
	}
	if a.checksVersion && a.flags.version != now.Version {
		return &client.Error{
			Op: "load " + a.flags.file, Err: client.ErrInvalid, Reason: client.ReasonValueChanged,
			Detail: fmt.Sprintf("the file has version %d, but the cluster is at version %d; "+
				"review the differences, then remove the version from the file",
				a.flags.version, now.Version),
		}
	}
	next, err := a.edit(now)
	if errors.As(err, new(cmdline.UsageError)) { // the rule may exist in another cluster
		a.absent, next = err, now.ACL
	} else if err != nil {
		return err
	}
	next.Revoked = now.Missing(a.revoke)
	a.now, a.next = now, next
	a.result = render.AccessChange{
		Added: difference(next.Rules, now.Rules), Removed: difference(now.Rules, next.Rules),
		AddedQuotas: difference(next.Quotas, now.Quotas), RemovedQuotas: difference(now.Quotas, next.Quotas),
		Revoked: next.Revoked,
	}
	a.result.Losses, err = losses(ctx, c, now, next)
	if a.flags.dryRun {
		if rejection := acledit.Rejection(now.ACL, next, now.Principal, a.flags.yes); rejection != nil {
			a.result.Rejection = rejection.Error()
		}
	} else if len(a.result.Losses) > 0 && !a.flags.yes {
		return errLosses
	}
	return err
}

// apply commits the planned change. If the ACL was modified concurrently, it plans again and retries.
func (a *aclChange) apply(ctx context.Context, c *client.Cluster) error {
	for a.pending() {
		err := admin.New(c).SetACL(ctx, a.next, a.now.Version, a.flags.yes)
		if !errors.Is(err, client.ReasonValueChanged) {
			a.result.Changed = err == nil
			return err
		}
		if err := a.plan(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
