package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/engine/authz"
)

const revocationPollInterval = 200 * time.Millisecond

func aclRevokeCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke PRINCIPAL [flags]",
		Short: "Permanently revoke client or node credentials",
		Long: `Revoke all certificates and passwords issued to a principal so far, and close their connections.
Credentials issued later are accepted. A trailing * in PRINCIPAL matches any suffix. Revocation
cannot be undone, so preview it with --dry-run.

All of the principal's queued requests are canceled, unless you use --serial. Its locks remain
held until they expire or are force-released.

Use node/ID or node/* for node certificates. By default, certificates that members are still
using remain valid, so renew them first. If a node key has leaked, you must also rotate the CA.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  1    the revocation was stored, but does not match any known credential
  64   the revocation is invalid and was not stored
  69   a node or cluster did not confirm the revocation`),
		Example: `  lockstep acl revoke anns-laptop
  lockstepd certs client anns-laptop      # issue a new certificate
  lockstep acl revoke 'spiffe://example.org/ns/shop/*' --dry-run
  lockstep acl revoke ci --serial 5F:0A:91`,
		Args: cli.ExactArgs("PRINCIPAL"),
	}
	flags := addACLFlags(cmd)
	serial := cmd.Flags().String("serial", "", "revoke only the certificate with this serial number")
	before := cmd.Flags().String("before", "", "revoke credentials issued before this RFC 3339 `time` (default: now)")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		flags.revocations = []admin.RevokedCertificate{{Principal: args[0], Serial: *serial}}
		node, isNode := strings.CutPrefix(authz.TrimSubjectPrefix(args[0]), nodePrincipalPrefix)
		if isNode {
			out.Notef("clients still trust revoked node certificates; if a key has leaked, also rotate the CA (see `lockstepd certs ca --help`)")
		}
		switch {
		case cmd.Flags().Changed("serial"):
			if *serial == "" || cmd.Flags().Changed("before") {
				return cli.Usagef("lockstep acl revoke: --serial requires a serial number and cannot be combined with --before")
			}
		case cmd.Flags().Changed("before"):
			flags.revocations[0].IssuedBefore, err = time.Parse(time.RFC3339, *before)
			if err != nil {
				return cli.Usagef("lockstep acl revoke: invalid --before %s: expected a time such as 2026-01-31T12:00:00Z", *before)
			}
		case isNode:
			unused, err := unusedCertRevocations(cmd.Context(), conn, out, node)
			if err != nil {
				return err
			}
			flags.revokeUntilNow = len(unused) == 0
			if len(unused) > 0 {
				flags.revocations, flags.revokeUnusedCerts = unused, true
			}
		default:
			flags.revokeUntilNow = true
		}
		return changeACL(cmd.Context(), conn, out, flags, func(current *admin.Access) (admin.ACL, error) { return current.ACL, nil })
	}
	return cmd
}

type revocationBatch struct {
	*clusterFanout
	resolver acledit.RevocationResolver
	// revocations are the revocations to store. unmatchedRevocations is the subset that matches no known
	// credential.
	revocations, unmatchedRevocations []admin.RevokedCertificate
	// credentialsByCluster accumulates the results of findCredentials.
	credentialsByCluster [][]admin.NodeCredentials
}

// newRevocationBatch creates an empty batch. lists holds each cluster's ACL, with nil for failed
// clusters.
func newRevocationBatch(ctx context.Context, e *clusterFanout, lists []*admin.Access) *revocationBatch {
	r := &revocationBatch{clusterFanout: e, credentialsByCluster: make([][]admin.NodeCredentials, len(e.clusters))}
	r.resolver = acledit.RevocationResolver{
		ClusterACLs: slices.DeleteFunc(slices.Clone(lists), func(list *admin.Access) bool { return list == nil }),
		FindCredentials: func(wanted admin.RevokedCertificate) (all []admin.Credential) {
			for _, n := range r.findCredentials(ctx, wanted) {
				all = append(all, n.Credentials...)
			}
			return all
		},
	}
	return r
}

func (r *revocationBatch) findCredentials(ctx context.Context, wanted admin.RevokedCertificate) []admin.NodeCredentials {
	found := make([][]admin.NodeCredentials, len(r.clusters))
	r.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) (err error) {
		found[i], err = admin.New(c).FindCredentials(ctx, wanted)
		r.credentialsByCluster[i] = append(r.credentialsByCluster[i], found[i]...)
		return err
	})
	return slices.Concat(found...)
}

func (r *revocationBatch) resolveAndAdd(ctx context.Context, entered admin.RevokedCertificate) error {
	entries, known, err := r.resolver.Resolve(entered)
	if err != nil {
		return err
	}
	if entries[0].Password != "" {
		r.findCredentials(ctx, entries[0]) // record the password's open connections
	}
	r.revocations = append(r.revocations, entries...)
	if !known {
		r.unmatchedRevocations = append(r.unmatchedRevocations, entries[0])
	}
	return nil
}

// addExistingCredentials revokes all credentials issued to a principal so far. Issue times have
// one-second resolution, so it rounds the cutoff up and waits for it to pass. Credentials issued
// afterward are valid.
func (r *revocationBatch) addExistingCredentials(ctx context.Context, entered admin.RevokedCertificate) error {
	var clocks []time.Time
	for _, n := range r.findCredentials(ctx, admin.RevokedCertificate{}) {
		if n.Responded {
			clocks = append(clocks, n.Now)
		}
	}
	slices.SortFunc(clocks, time.Time.Compare)
	now := time.Now()
	if median := (len(clocks) - 1) / 2; len(clocks) > 0 && clocks[median].After(now) { // this machine's clock is behind
		now = clocks[median]
	}
	entered.IssuedBefore = now.UTC().Truncate(time.Second).Add(time.Second)
	secondEnds := time.After(entered.IssuedBefore.Sub(now))
	if err := r.resolveAndAdd(ctx, entered); err != nil {
		return err
	}
	if postdated := r.resolver.FindPostdatedCredentials(r.revocations[0]); len(postdated) > 0 {
		r.revocations, r.unmatchedRevocations = append(r.revocations, postdated...), nil
	}
	<-secondEnds
	return nil
}

// addReplacedCertificates revokes old member certificates by serial number if they have the same issue time as
// their replacements. A time-based revocation cannot distinguish the two.
func (r *revocationBatch) addReplacedCertificates() {
	var all []admin.Credential
	for _, n := range slices.Concat(r.credentialsByCluster...) {
		all = append(all, n.Credentials...)
	}
	current := slices.DeleteFunc(slices.Clone(all), func(c admin.Credential) bool { return !c.IsNodeCertificate })
	for _, c := range all {
		inUse := func(own admin.Credential) bool { return own.Serial == c.Serial }
		successor := func(own admin.Credential) bool { return own.Principal == c.Principal && own.Issued.Equal(c.Issued) }
		if slices.ContainsFunc(current, successor) && !slices.ContainsFunc(current, inUse) {
			r.revocations = append(r.revocations, admin.RevokedCertificate{Principal: c.Principal, Serial: c.Serial})
		}
	}
}

func (r *revocationBatch) coversCredential(c admin.Credential) bool {
	return slices.ContainsFunc(r.revocations, func(entry admin.RevokedCertificate) bool { return acledit.IsRevokedBy(entry, c) })
}

func (r *revocationBatch) revokesMemberCert(cluster int) bool {
	return slices.ContainsFunc(r.credentialsByCluster[cluster], func(n admin.NodeCredentials) bool {
		return slices.ContainsFunc(n.Credentials, func(c admin.Credential) bool { return c.IsNodeCertificate && r.coversCredential(c) })
	})
}

// affectedConnections returns the connections that were using the revoked credentials before the change.
func (r *revocationBatch) affectedConnections(out cli.Output) (all []render.ClosedConnections) {
	listed, truncated := map[render.ClosedConnections]bool{}, false
	for i, nodes := range r.credentialsByCluster {
		for _, n := range slices.Backward(nodes) {
			truncated = truncated || n.Truncated
			for _, c := range n.Credentials {
				d := render.ClosedConnections{
					Cluster: r.clusters[i].Name(), Node: n.Node, Principal: c.Principal, CertSerial: c.Serial, PasswordID: c.Password,
				}
				if c.Connections > 0 && !listed[d] && r.coversCredential(c) {
					listed[d] = true
					d.ConnectionCount = c.Connections
					all = append(all, d)
				}
			}
		}
	}
	if truncated {
		out.Notef("too many credentials match; the list is truncated.")
	}
	return all
}

// awaitEnforcement waits until all nodes enforce the revocations, and returns the connections that were closed.
func (r *revocationBatch) awaitEnforcement(ctx context.Context, out cli.Output) (closed []render.ClosedConnections, err error) {
	if len(r.revocations) == 0 {
		return nil, nil
	}
	confirmed, errs := make([][]string, len(r.clusters)), make([]error, len(r.clusters))
	r.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
		confirmed[i], errs[i] = awaitACLApplied(ctx, c)
		return nil // the change was stored, so do not mark the cluster as failed
	})
	nodes := slices.Concat(confirmed...)
	for _, d := range r.affectedConnections(out) {
		if slices.Contains(nodes, d.Node) {
			closed = append(closed, d)
			out.Notef("closed %v", d)
		}
	}
	if len(closed) == 0 && len(nodes) > 0 {
		out.Notef("no matching connection was open on %s.", strings.Join(nodes, ", "))
	}
	for _, advice := range revocationAdvice(r.resolver.ClusterACLs, r.revocations) {
		out.Notef("%s", advice)
	}
	return closed, errors.Join(errors.Join(errs...), r.checkAllClustersUpdated(ctx), r.checkAllMatched("is"))
}

// checkAllMatched returns an error if a revocation matches no known credential. The revocation is still
// stored, because a stolen key may not have been used yet.
func (r *revocationBatch) checkAllMatched(verb string) error {
	if len(r.unmatchedRevocations) == 0 {
		return nil
	}
	var names []string
	for _, entry := range r.unmatchedRevocations {
		names = append(names, render.FormatRevokedCredentials(entry))
	}
	failure := &cli.Error{
		Message:  "the revocation " + verb + " stored, but no known credential matches: " + strings.Join(names, "; "),
		ExitCode: cli.ExitFailure,
		Hint: "check the spelling and case against `lockstep sessions` and `lockstep passwords`; " +
			"if the name is correct, the credential will be rejected on first use",
	}
	if errors.Join(r.errs...) != nil { // the credential may exist in an unreachable cluster
		failure.ExitCode = cli.ExitUnavailable
	}
	return failure
}

// awaitACLApplied waits for all members to apply the current ACL, and returns the members that confirmed it.
func awaitACLApplied(ctx context.Context, c *client.Cluster) (confirmed []string, err error) {
	pending := []string{"the nodes"}
	current, err := admin.New(c).Access(ctx)
	for err == nil {
		var nodes []admin.NodeCredentials
		nodes, err = admin.New(c).FindCredentials(ctx, admin.RevokedCertificate{})
		if err != nil {
			break
		}
		confirmed, pending = nil, nil
		for _, n := range nodes {
			if n.ACLVersion >= current.Version {
				confirmed = append(confirmed, n.Node)
			} else {
				pending = append(pending, n.Node)
			}
		}
		if len(pending) == 0 {
			return confirmed, nil
		}
		<-time.After(revocationPollInterval)
	}
	return confirmed, &cli.Error{
		Message: fmt.Sprintf("cluster %s has stored the revocation, but %s did not confirm it, and may still serve stale reads",
			c.Name(), strings.Join(pending, ", ")),
		ExitCode: cli.ExitUnavailable,
		Hint:     "nodes apply the revocation when they reconnect; run `lockstep status` to see which nodes are down",
	}
}
