package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

const nodePrincipalPrefix = "node/"

// errNodeCertificateUnknown is returned if the command cannot determine which node certificates are in use.
var errNodeCertificateUnknown error = &cli.Error{Message: "nothing has been revoked", ExitCode: cli.ExitUnavailable}

// unusedCertRevocations returns revocations for the certificates that a node no longer uses. "*" matches
// all members. The result is empty if the node is not a member.
func unusedCertRevocations(
	ctx context.Context, conn *cli.Connector, out cli.Output, node string,
) (unused []admin.RevokedCertificate, err error) {
	err = conn.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		nodes, err := fetchFederationNodes(ctx, c)
		if err != nil && !slices.ContainsFunc(nodes, func(n render.NodeStatus) bool { return n.Node == node }) {
			return fmt.Errorf("%w: %w; start that cluster or specify --before", errNodeCertificateUnknown, err)
		}
		if node != "*" && hasSharedCertificate(nodes, node) {
			return cli.Usagef("lockstep acl revoke: the nodes share a certificate, so revoking only %s is not enough; "+
				"renew the certificate, then revoke 'node/*'", node)
		}
		for _, n := range nodes {
			if node != "*" && node != n.Node {
				continue
			}
			if n.Status == nil || n.Status.Certificates == nil || n.Status.Certificates.Issued.IsZero() {
				return fmt.Errorf("%w: %s did not report its current certificate; start the node or specify --before",
					errNodeCertificateUnknown, n.Node)
			}
			used := n.Status.Certificates
			out.Notef("%s's current certificate (issued %s, serial number %s) remains valid.",
				n.Node, used.Issued.Format(time.RFC3339), used.Serial)
			unused = append(unused, admin.RevokedCertificate{Principal: nodePrincipalPrefix + n.Node, IssuedBefore: used.Issued})
		}
		if node == "*" && len(unused) > 0 { // the wildcard also matches nodes that are not currently members
			oldest := slices.MinFunc(unused, func(a, b admin.RevokedCertificate) int { return a.IssuedBefore.Compare(b.IssuedBefore) })
			unused = append(unused, admin.RevokedCertificate{Principal: nodePrincipalPrefix + node, IssuedBefore: oldest.IssuedBefore})
		}
		return nil
	})
	return unused, err
}

// hasSharedCertificate reports whether node shares its certificate with another node. If the node's
// certificate is unknown, it reports whether any two nodes share a certificate.
func hasSharedCertificate(nodes []render.NodeStatus, node string) bool {
	serials, users := map[string]string{}, map[string]int{}
	for _, n := range nodes {
		if n.Status != nil && n.Status.Certificates != nil {
			serials[n.Node] = n.Status.Certificates.Serial
			users[n.Status.Certificates.Serial]++
		}
	}
	if own, known := serials[node]; known {
		return users[own] > 1
	}
	return len(users) < len(serials)
}

// fetchFederationNodes returns the nodes in all reachable clusters, since revocations apply to the whole
// federation. The error describes any unreachable clusters.
func fetchFederationNodes(ctx context.Context, c *client.Client) ([]render.NodeStatus, error) {
	clusters, err := c.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	nodes := make([][]render.NodeStatus, len(clusters))
	errs := multiread.ForEachCluster(clusters, func(i int, c *client.Cluster) error {
		if err := multiread.AwaitMemberDiscovery(ctx, c); err != nil {
			return err
		}
		nodes[i] = multiread.NodeStatuses(ctx, c)
		return nil
	})
	return slices.Concat(nodes...), errors.Join(errs...)
}
