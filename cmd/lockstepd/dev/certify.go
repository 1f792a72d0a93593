package dev

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"lockstep/internal/pki"
	"lockstep/transport/certs"
)

// Principal is the principal of the clients of a development cluster.
const Principal = "operator"

// renewBefore is how long before a certificate expires the next start renews it.
const renewBefore = 60 * 24 * time.Hour

// Certify issues the certificates that are missing: the authority's, one for each node, and one for
// clients. It renews those that expire soon.
func Certify(l Layout, p *Plan) error {
	now := time.Now()
	if missing(l.pki(), pki.CAFile) {
		if err := pki.Init(l.pki(), p.Cluster, certs.Validity{Now: now, For: pki.AuthorityValidity}); err != nil {
			return fmt.Errorf("create the certificate authority: %w", err)
		}
	}
	authority, err := pki.Authority(l.pki())
	if err != nil {
		return err
	}
	leaf := certs.Validity{Now: now, For: pki.LeafValidity}
	for _, m := range p.Members {
		if !missing(l.NodeDir(m.Node), pki.NodeFile) {
			if err := renew(authority, l.NodeDir(m.Node), leaf); err != nil {
				return err
			}
			continue
		}
		host, _, err := net.SplitHostPort(m.Address)
		if err != nil {
			return err
		}
		if err := pki.IssueNode(authority, l.NodeDir(m.Node), m.Node, []string{host, "localhost"}, leaf); err != nil {
			return fmt.Errorf("issue the certificate of %s: %w", m.Node, err)
		}
	}
	if !missing(l.ClientDir(), pki.ClientFile) {
		return renew(authority, l.ClientDir(), leaf)
	}
	if err := pki.IssueClient(authority, l.ClientDir(), Principal, leaf); err != nil {
		return fmt.Errorf("issue the certificate for clients: %w", err)
	}
	return nil
}

func renew(authority *certs.Authority, dir string, validity certs.Validity) error {
	soon, err := pki.ExpiresBefore(dir, validity.Now.Add(renewBefore))
	if err == nil && soon {
		_, err = pki.Renew(authority, dir, validity)
	}
	if err != nil {
		return fmt.Errorf("renew the certificates in %s: %w", dir, err)
	}
	return nil
}

func missing(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return errors.Is(err, os.ErrNotExist)
}
