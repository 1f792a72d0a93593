package render

import (
	"io"
	"slices"

	"lockstep/client/admin"
)

// Federation is what `lockstep status` adds for a cluster that belongs to one.
type Federation struct {
	Name     string          `json:"name"`
	Others   []Cluster       `json:"others"`
	Findings []admin.Finding `json:"findings"`
}

// All returns the cluster and the others of its federation.
func (c *Cluster) All() []Cluster {
	if c.Federation == nil {
		return []Cluster{*c}
	}
	return append([]Cluster{*c}, c.Federation.Others...)
}

// Available reports whether all clusters have a quorum, and all paths an owner.
func (c *Cluster) Available() bool {
	return !slices.ContainsFunc(c.All(), func(c Cluster) bool { return !c.Quorum }) &&
		(c.Federation == nil || !critical(c.Federation.Findings))
}

// CheckOptions adds a finding for each node of a federation that lacks its option. c.Federation must be set.
func (c *Cluster) CheckOptions() {
	f := c.Federation
	for _, cluster := range c.All() {
		for _, n := range cluster.Nodes {
			if f.Name != "" && n.Status != nil && n.Status.Federation != f.Name {
				f.Findings = append(f.Findings, admin.Finding{
					What:   "Node " + n.Node + " lacks the option `federation: " + f.Name + "`. If its cluster lost its data, it would serve all paths.",
					Remedy: "Set the option, and restart the node.",
				})
			}
		}
	}
}

func writeFederation(w io.Writer, c Cluster) error {
	var p page
	for _, cluster := range c.All() {
		cluster.Federation = nil
		cluster.AllLimits = c.AllLimits
		p.printf("# Cluster %s\n", cluster.Cluster)
		if cluster.Problem != "" {
			p.printf("NO ANSWER: %s\n", cluster.Problem)
		} else {
			_ = WriteStatus(&p, Table, cluster) // a page never fails
		}
		p.printf("\n")
	}
	p.findings(c.Federation.Findings)
	if c.Available() {
		p.printf("Federation %s has %s, and each range has an owner.\n", c.Federation.Name, counted(len(c.All()), "cluster"))
	}
	return p.print(w)
}
