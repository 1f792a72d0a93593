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

// aclEditFunc computes a cluster's new rules and quotas. It returns a usage error if the entry to be
// removed does not exist.
type aclEditFunc func(current *admin.Access) (admin.ACL, error)

// aclChange is an ACL update for one cluster. The edit is applied to each cluster's ACL separately, so
// that a stale ACL is never copied to another cluster.
type aclChange struct {
	flags       *aclFlags
	edit        aclEditFunc
	revocations []admin.RevokedCertificate
	// requireFileVersion requires this cluster's ACL version to match the loaded file. It is only set for the
	// home cluster, because each cluster has its own version counter.
	requireFileVersion bool

	currentACL *admin.Access
	plannedACL admin.ACL
	result     render.ACLChange
	// notFoundErr holds the error from edit if the entry to be removed does not exist in this cluster.
	notFoundErr error
}

// changeACL updates the ACL on every cluster. If any cluster requires confirmation, none are updated.
func changeACL(ctx context.Context, conn *cli.Connector, out cli.Output, flags *aclFlags, edit aclEditFunc) error {
	conn.ProcessLabel = cli.ProcessLabel("acl") // identify the user, since operators may share a certificate
	return changeAllClusters(ctx, conn, func(e *clusterFanout) error {
		r, err := flags.resolveRevocations(ctx, e)
		if err != nil {
			return err
		}
		changes := make([]aclChange, len(e.clusters))
		e.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
			changes[i] = aclChange{
				flags: flags, edit: edit, revocations: r.revocations, requireFileVersion: flags.fileVersion != 0 && c.Name() == e.client.Home().Name(),
			}
			return changes[i].computePlannedACL(ctx, c)
		})
		planErr := errors.Join(e.errs...)
		unchecked := flags.fileVersion != 0 &&
			!slices.ContainsFunc(changes, func(c aclChange) bool { return c.requireFileVersion && c.currentACL != nil })
		rejected := unchecked && planErr != nil || errors.As(planErr, new(*cli.Error))
		if !rejected && !flags.dryRun {
			rejected = applyACLChanges(ctx, r, changes)
		}
		result := summarizeACLChanges(out, changes)
		if errors.Is(e.failureSummary(), errPermissionsInUse) {
			for line := range strings.Lines(render.FormatPermissionLosses(result.PermissionLosses)) {
				out.Notef("%s", strings.TrimSpace(line))
			}
		}
		switch {
		case rejected, e.firstHealthyIndex() < 0:
			return errors.Join(e.errs...)
		case !slices.ContainsFunc(changes, func(c aclChange) bool { return c.notFoundErr == nil }):
			return changes[0].notFoundErr
		case flags.dryRun:
			for _, d := range r.affectedConnections(out) {
				out.Notef("would close %v", d)
			}
			return errors.Join(render.WriteACLChange(out.Stdout, *flags.format, result), planErr, r.checkAllMatched("would be"))
		}
		result.DisconnectedClients, err = r.awaitEnforcement(ctx, out)
		return errors.Join(render.WriteACLChange(out.Stdout, *flags.format, result), e.failureSummary(), err)
	})
}

func (f *aclFlags) resolveRevocations(ctx context.Context, e *clusterFanout) (*revocationBatch, error) {
	if len(f.revocations) == 0 {
		return newRevocationBatch(ctx, e, nil /* lists */), nil
	}
	r := newRevocationBatch(ctx, e, e.fetchACLs(ctx, "change permissions"))
	if f.revokeUntilNow {
		return r, r.addExistingCredentials(ctx, f.revocations[0])
	}
	fresh := f.revocations
	if f.fileName != "" { // an exported ACL includes old entries whose credentials the nodes no longer track
		for _, list := range r.resolver.ClusterACLs {
			fresh = list.MissingRevocations(fresh)
		}
		stored := (&admin.ACL{Revoked: fresh}).MissingRevocations(f.revocations)
		for _, list := range r.resolver.ClusterACLs {
			r.revocations = append(r.revocations, list.MissingRevocations(stored)...)
		}
	}
	for _, entered := range fresh {
		if err := r.resolveAndAdd(ctx, entered); err != nil {
			return nil, err
		}
	}
	if f.revokeUnusedCerts {
		r.addReplacedCertificates()
	}
	return r, nil
}

// applyACLChanges applies the changes, starting with clusters in which a member would be disconnected. If
// one of those rejects the change, the others must not store it, or they would propagate it later.
func applyACLChanges(ctx context.Context, r *revocationBatch, changes []aclChange) (rejected bool) {
	for _, losesMember := range []bool{true, false} {
		r.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
			if r.revokesMemberCert(i) != losesMember {
				return nil
			}
			return changes[i].commitPlannedACL(ctx, c)
		})
		for i, err := range r.errs {
			if err != nil && r.revokesMemberCert(i) {
				return true
			}
		}
	}
	return false
}

func (a *aclChange) hasChanges() bool {
	return !slices.Equal(a.currentACL.Rules, a.plannedACL.Rules) || !slices.Equal(a.currentACL.Quotas, a.plannedACL.Quotas) ||
		len(a.plannedACL.Revoked) > 0
}

// summarizeACLChanges returns the diff for the first cluster that changes, combined with the lost permissions
// from all clusters. It also prints the affected passwords.
func summarizeACLChanges(out cli.Output, changes []aclChange) render.ACLChange {
	i := slices.IndexFunc(changes, func(c aclChange) bool { return c.currentACL != nil && c.hasChanges() })
	if i >= 0 && (changes[i].flags.dryRun || changes[i].result.Changed) {
		printAffectedPasswords(out, changes[i].currentACL, changes[i].plannedACL)
	}
	result := changes[max(i, 0)].result
	result.PermissionLosses = nil
	for _, c := range changes {
		result.PermissionLosses = append(result.PermissionLosses, c.result.PermissionLosses...)
		result.Changed = result.Changed || c.result.Changed
	}
	return result
}

func (a *aclChange) computePlannedACL(ctx context.Context, c *client.Cluster) error {
	current, err := fetchACLAsOperator(ctx, c, "change permissions")
	if err != nil {
		return err
	}
	if a.requireFileVersion && a.flags.fileVersion != current.Version {
		return &client.Error{
			Op: "load " + a.flags.fileName, Err: client.ErrInvalid, Reason: client.ReasonValueChanged,
			Detail: fmt.Sprintf("the file has version %d, but the cluster is at version %d; "+
				"review the differences, then remove the version from the file",
				a.flags.fileVersion, current.Version),
		}
	}
	next, err := a.edit(current)
	if errors.As(err, new(cmdline.UsageError)) { // the rule may exist in another cluster
		a.notFoundErr, next = err, current.ACL
	} else if err != nil {
		return err
	}
	next.Revoked = current.MissingRevocations(a.revocations)
	a.currentACL, a.plannedACL = current, next
	a.result = render.ACLChange{
		AddedRules: setDifference(next.Rules, current.Rules), RemovedRules: setDifference(current.Rules, next.Rules),
		AddedQuotas: setDifference(next.Quotas, current.Quotas), RemovedQuotas: setDifference(current.Quotas, next.Quotas),
		RevokedCredentials: next.Revoked,
	}
	a.result.PermissionLosses, err = predictPermissionLosses(ctx, c, current, next)
	if a.flags.dryRun {
		if rejection := acledit.PredictRejection(current.ACL, next, current.Principal, a.flags.assumeYes); rejection != nil {
			a.result.RejectionReason = rejection.Error()
		}
	} else if len(a.result.PermissionLosses) > 0 && !a.flags.assumeYes {
		return errPermissionsInUse
	}
	return err
}

// commitPlannedACL commits the planned change. If the ACL was modified concurrently, it plans again and retries.
func (a *aclChange) commitPlannedACL(ctx context.Context, c *client.Cluster) error {
	for a.hasChanges() {
		err := admin.New(c).SetACL(ctx, a.plannedACL, a.currentACL.Version, a.flags.assumeYes)
		if !errors.Is(err, client.ReasonValueChanged) {
			a.result.Changed = err == nil
			return err
		}
		if err := a.computePlannedACL(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
