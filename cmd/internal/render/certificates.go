package render

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/client/admin"
)

// TrustedCA describes a certificate authority, as reported by all reachable nodes.
type TrustedCA struct {
	ID         string    `json:"id"`
	Name       string    `json:"name"`
	ValidUntil time.Time `json:"valid_until"`
	// TrustedByNodes lists the nodes that trust this CA.
	TrustedByNodes []string `json:"trusted_by"`
	// CertifiedNodes lists the nodes with a certificate from this CA.
	CertifiedNodes []string `json:"nodes"`
	// ClientConnCount is the number of client connections using a certificate from this CA.
	ClientConnCount uint64 `json:"clients"`
}

// mergeCAs merges the CAs reported by the nodes and sorts them by expiry.
func mergeCAs(nodes []NodeStatus) []TrustedCA {
	var all []TrustedCA
	for _, n := range nodes {
		if n.Status == nil || n.Status.Certificates == nil {
			continue
		}
		for _, a := range n.Status.Certificates.CAs {
			i := slices.IndexFunc(all, func(b TrustedCA) bool { return a.ID == b.ID })
			if i < 0 {
				i = len(all)
				all = append(all, TrustedCA{ID: a.ID, Name: a.Name, ValidUntil: a.ValidUntil, TrustedByNodes: []string{}, CertifiedNodes: []string{}})
			}
			all[i].TrustedByNodes = append(all[i].TrustedByNodes, n.Node)
			all[i].ClientConnCount += a.Clients
			if n.Status.Certificates.Issuer == a.ID {
				all[i].CertifiedNodes = append(all[i].CertifiedNodes, n.Node)
			}
		}
	}
	slices.SortFunc(all, func(a, b TrustedCA) int { return cmp.Or(a.ValidUntil.Compare(b.ValidUntil), cmp.Compare(a.ID, b.ID)) })
	return all
}

func formatCertExpiry(c *admin.Certificates) string {
	if c == nil {
		return ""
	}
	return "until " + c.ValidUntil.Format(time.DateOnly)
}

// printCATable prints a table of CAs if the cluster trusts more than one.
func (b *textBuffer) printCATable(c ClusterStatus) {
	if len(c.CAs) > 1 {
		t := newTable("CA", "VALID UNTIL", "TRUSTED BY", "ISSUED TO", "CLIENTS>")
		hidden := slices.ContainsFunc(c.Nodes, func(n NodeStatus) bool { return n.Status != nil && n.Status.CountsHidden })
		for _, a := range c.CAs {
			clients := formatNumber(a.ClientConnCount)
			if hidden { // printing 0 would wrongly suggest that the CA is unused
				clients = "?"
			}
			t.addRow(a.ID, a.ValidUntil.Format(time.DateOnly), strings.Join(a.TrustedByNodes, ","), strings.Join(a.CertifiedNodes, ","), clients)
		}
		b.printTable(t)
		b.printf("\n")
	}
}
