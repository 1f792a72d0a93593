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

// aclEdit returns the list that a cluster should have. A usage error says that the list lacks what should be removed.
type aclEdit func(now *admin.Access) (admin.ACL, error)

// aclChange is the change of one cluster's list. Each cluster edits its own, so that an outdated list is never copied by accident.
type aclChange struct {
	flags *aclFlags
	edit  aclEdit
	// checksVersion is set for one cluster at most, because each counts its own versions.
	checksVersion bool

	now    *admin.Access
	next   admin.ACL
	result render.AccessChange
	// absent is the usage error of edit.
	absent error
}

// changeACL changes the access control list of all clusters. It changes none if the change needs a confirmation for one of them.
func changeACL(ctx context.Context, conn *cli.Connector, out cli.Output, flags *aclFlags, edit aclEdit) error {
	conn.Label = cli.Label("acl") // several people may share an operator's certificate
	return changeEverywhere(ctx, conn, func(e *everywhere) error {
		changes := make([]aclChange, len(e.clusters))
		e.step(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
			changes[i] = aclChange{flags: flags, edit: edit, checksVersion: flags.version != 0 && c.Name() == e.client.Home().Name()}
			return changes[i].plan(ctx, c)
		})
		planned := errors.Join(e.errs...)
		unchecked := slices.ContainsFunc(changes, func(c aclChange) bool { return c.checksVersion && c.now == nil })
		rejected := unchecked || errors.As(planned, new(*cli.Error))
		if !rejected && !flags.dryRun {
			e.step(ctx, func(ctx context.Context, i int, c *client.Cluster) error { return changes[i].apply(ctx, c) })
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
			return errors.Join(render.WriteAccessChange(out.Stdout, *flags.format, result), planned)
		}
		return errors.Join(render.WriteAccessChange(out.Stdout, *flags.format, result), e.err())
	})
}

// summarize returns the change of the first cluster whose list changes, with the losses of all. It names the affected passwords.
func summarize(out cli.Output, changes []aclChange) render.AccessChange {
	i := slices.IndexFunc(changes, func(c aclChange) bool { return c.now != nil && !acledit.Equal(c.now.ACL, c.next) })
	if i >= 0 {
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

// plan finds out what would change.
func (a *aclChange) plan(ctx context.Context, c *client.Cluster) error {
	now, err := accessAsOperator(ctx, c, "change permissions")
	if err != nil {
		return err
	}
	if a.checksVersion && a.flags.version != now.Version {
		return &client.Error{
			Op: "load " + a.flags.file, Err: client.ErrInvalid, Reason: client.ReasonValueChanged,
			Detail: fmt.Sprintf("it has version %d, but the cluster now has version %d: compare them, then remove the version from the file",
				a.flags.version, now.Version),
		}
	}
	next, err := a.edit(now)
	if errors.As(err, new(cmdline.UsageError)) { // another cluster may have it
		a.absent, next = err, now.ACL
	} else if err != nil {
		return err
	}
	a.now, a.next = now, next
	a.result = render.AccessChange{
		Added: difference(next.Rules, now.Rules), Removed: difference(now.Rules, next.Rules),
		AddedQuotas: difference(next.Quotas, now.Quotas), RemovedQuotas: difference(now.Quotas, next.Quotas),
		Revoked: acledit.Readmitted(next, now.ACL), Readmitted: acledit.Readmitted(now.ACL, next),
	}
	a.result.Losses, err = losses(ctx, c, now.ACL, next)
	if a.flags.dryRun {
		a.result.Rejection = acledit.Rejection(now.ACL, next, now.Principal, a.flags.yes)
	} else if len(a.result.Losses) > 0 && !a.flags.yes {
		return errLosses
	}
	return err
}

// apply makes the planned change. It starts over if somebody else has changed the list meanwhile.
func (a *aclChange) apply(ctx context.Context, c *client.Cluster) error {
	for !acledit.Equal(a.now.ACL, a.next) {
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
