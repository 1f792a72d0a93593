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

// nodePrefix is the prefix of the principals of nodes.
const nodePrefix = "node/"

// errUnknownCertificate is returned if the command cannot tell which certificates of nodes are unused.
var errUnknownCertificate error = &cli.Error{Text: "nothing has been revoked", Code: cli.ExitUnavailable}

// unusedCertificates returns revocations for the certificates that a node no longer uses. "*" matches all members. If the
// node is not a member, it returns none.
func unusedCertificates(
	ctx context.Context, conn *cli.Connector, out cli.Output, node string,
) (unused []admin.RevokedCertificate, err error) {
	err = conn.Do(ctx, func(ctx context.Context, c *client.Client) error {
		nodes, err := allNodes(ctx, c)
		if err != nil && !slices.ContainsFunc(nodes, func(n render.Node) bool { return n.Node == node }) {
			return fmt.Errorf("%w: %w; start that cluster, or give a time with --before", errUnknownCertificate, err)
		}
		if node != "*" && shareCertificate(nodes, node) {
			return cli.Usagef("lockstep acl revoke: the nodes share a certificate, so its holder can use another ID than %s: "+
				"renew it, and then revoke 'node/*'", node)
		}
		for _, n := range nodes {
			if node != "*" && node != n.Node {
				continue
			}
			if n.Status == nil || n.Status.Certificates == nil || n.Status.Certificates.Issued.IsZero() {
				return fmt.Errorf("%w: %s did not report which certificate it uses; start it, or give a time with --before",
					errUnknownCertificate, n.Node)
			}
			used := n.Status.Certificates
			out.Notef("%s uses the certificate issued at %s, with serial number %s, which stays valid.",
				n.Node, used.Issued.Format(time.RFC3339), used.Serial)
			unused = append(unused, admin.RevokedCertificate{Principal: nodePrefix + n.Node, Before: used.Issued})
		}
		if node == "*" && len(unused) > 0 { // for the IDs of past and future members
			oldest := slices.MinFunc(unused, func(a, b admin.RevokedCertificate) int { return a.Before.Compare(b.Before) })
			unused = append(unused, admin.RevokedCertificate{Principal: nodePrefix + node, Before: oldest.Before})
		}
		return nil
	})
	return unused, err
}

// shareCertificate reports whether a node uses the same certificate as another one. If its own is unknown, any two nodes count.
func shareCertificate(nodes []render.Node, node string) bool {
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

// allNodes returns the nodes of all clusters that answer, and the errors of the others. The clusters share their revocations.
func allNodes(ctx context.Context, c *client.Client) ([]render.Node, error) {
	clusters, err := c.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	nodes := make([][]render.Node, len(clusters))
	errs := multiread.Each(clusters, func(i int, c *client.Cluster) error {
		if err := multiread.Connect(ctx, c); err != nil {
			return err
		}
		nodes[i] = multiread.Nodes(ctx, c)
		return nil
	})
	return slices.Concat(nodes...), errors.Join(errs...)
}
