package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/client"
)

// ofNodes is how the principals of nodes begin.
const ofNodes = "node/"

// errUnused is returned if the command cannot tell which certificates of nodes are unused.
var errUnused = errors.New("nothing has been revoked")

// unusedCertificates revokes the certificates of a node that it does not use. "*" stands for all members. If the node is
// no member, it uses none.
func (a *app) unusedCertificates(ctx context.Context, node string) (unused []client.RevokedCertificate, err error) {
	err = a.with(ctx, func(ctx context.Context, c *client.Client) error {
		for _, n := range ask(ctx, c) {
			if node != "*" && node != n.Node {
				continue
			}
			if n.Status == nil || n.Status.Certificates == nil || n.Status.Certificates.Issued.IsZero() {
				return fmt.Errorf("%w: %s does not say which certificate it uses; start it, or upgrade it, or name a time with --before",
					errUnused, n.Node)
			}
			used := n.Status.Certificates
			say(a.stderr, "%s uses the certificate issued at %s, with serial number %s, which stays valid.",
				n.Node, used.Issued.Format(time.RFC3339), used.Serial)
			unused = append(unused, client.RevokedCertificate{Principal: ofNodes + n.Node, Before: used.Issued})
		}
		if len(unused) == 0 {
			unused = append(unused, client.RevokedCertificate{Principal: ofNodes + node, Before: time.Now().UTC().Truncate(time.Second)})
		}
		return nil
	})
	return unused, err
}
