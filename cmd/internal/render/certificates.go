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
	// TrustedBy lists the nodes that trust this CA.
	TrustedBy []string `json:"trusted_by"`
	// Nodes lists the nodes with a certificate from this CA.
	Nodes []string `json:"nodes"`
	// Clients is the number of client connections using a certificate from this CA.
	Clients uint64 `json:"clients"`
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
				all = append(all, TrustedCA{ID: a.ID, Name: a.Name, ValidUntil: a.ValidUntil, TrustedBy: []string{}, Nodes: []string{}})
			}
			all[i].TrustedBy = append(all[i].TrustedBy, n.Node)
			all[i].Clients += a.Clients
			if n.Status.Certificates.Issuer == a.ID {
				all[i].Nodes = append(all[i].Nodes, n.Node)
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
func (p *textBuffer) printCATable(c ClusterStatus) {
	if len(c.CAs) > 1 {
		t := newTable("CA", "VALID UNTIL", "TRUSTED BY", "ISSUED TO", "CLIENTS>")
		hidden := slices.ContainsFunc(c.Nodes, func(n NodeStatus) bool { return n.Status != nil && n.Status.CountsHidden })
		for _, a := range c.CAs {
			clients := formatNumber(a.Clients)
			if hidden { // printing 0 would wrongly suggest that the CA is unused
				clients = "?"
			}
			t.addRow(a.ID, a.ValidUntil.Format(time.DateOnly), strings.Join(a.TrustedBy, ","), strings.Join(a.Nodes, ","), clients)
		}
		p.printTable(t)
		p.printf("\n")
	}
}
