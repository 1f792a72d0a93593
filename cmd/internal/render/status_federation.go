package render

import (
	"fmt"
	"io"
	"strings"

	"lockstep/api/health"
	"lockstep/internal/diagnosis"
)

// FederationStatus holds the additional `lockstep status` output for a federated cluster.
type FederationStatus struct {
	Name          string          `json:"name"`
	OtherClusters []ClusterStatus `json:"other_clusters"`
	Problems      health.Problems `json:"problems"`
}

// AllClusters returns this cluster followed by the other federation members.
func (c *ClusterStatus) AllClusters() []ClusterStatus {
	if c.Federation == nil {
		return []ClusterStatus{*c}
	}
	return append([]ClusterStatus{*c}, c.Federation.OtherClusters...)
}

// SetFederation attaches the status of the other clusters and recomputes Health and Summary for the
// whole federation.
func (c *ClusterStatus) SetFederation(f *FederationStatus) {
	c.Federation = f
	var states []string
	var all health.Problems
	for _, cluster := range c.AllClusters() {
		if cluster.Problems.HasCode(health.ClusterRemoved) { // a removed cluster serves no paths, so ignore its health
			states = append(states, cluster.Cluster+" was removed")
			continue
		}
		states = append(states, cluster.Cluster+" is "+string(cluster.Health))
		all = append(all, cluster.Problems...)
		for _, n := range cluster.Nodes {
			if f.Name != "" && n.Status != nil && n.Status.Federation != f.Name {
				f.Problems.Add(health.FederationMismatch, n.Node,
					"node "+n.Node+" is missing the option `federation: "+f.Name+"`, so its cluster would serve all paths after losing its data",
					"set the option, and restart the node")
			}
		}
	}
	f.Problems = emptyIfNil(f.Problems)
	f.Problems.SortBySeverity()
	c.Health = append(all, f.Problems...).ClusterState()
	c.Summary = fmt.Sprintf("federation %s has %s (%s)", f.Name, formatCount(len(states), "cluster"), strings.Join(states, ", "))
	if f.Problems.ClusterState() == health.StateDown {
		c.Summary = f.Problems[0].Message
	}
}

func writeFederationStatus(w io.Writer, c ClusterStatus) error {
	var p textBuffer
	p.printHealthSummary(c.Health, c.Summary, c.Federation.Problems)
	for _, cluster := range c.AllClusters() {
		cluster.Federation = nil
		cluster.ShowAllLimits = c.ShowAllLimits
		cluster.Health, cluster.Summary = cluster.Problems.ClusterState(), diagnosis.HealthSummary(cluster.toProto(), cluster.Problems)
		p.printf("\n# Cluster %s\n", cluster.Cluster)
		_ = WriteStatus(&p, FormatTable, cluster) // a textBuffer never fails
	}
	return p.flushTo(w)
}
