package audit

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/api/routes"
)

// routeChanges describes a routing table change.
func routeChanges(c *routes.Change) string {
	var news []string
	before := c.Before
	if before == nil {
		before = new(routes.Table)
		news = append(news, "federation "+c.After.Federation)
	}
	if c.After.Active && !before.Active {
		news = append(news, "activated")
	}
	if before.Active && !c.After.Active {
		news = append(news, "deactivated by its successor")
	}
	for _, cluster := range c.After.Clusters {
		switch old, known := before.Clusters.Find(cluster.Name); {
		case !known || old.StateChanges != cluster.StateChanges:
			news = append(news, fmt.Sprintf("cluster %s is %v", cluster.Name, cluster.State()))
		case old.Epoch != cluster.Epoch:
			news = append(news, fmt.Sprintf("cluster %s was restored or wiped", cluster.Name))
		case !slices.Equal(old.Addresses, cluster.Addresses):
			news = append(news, fmt.Sprintf("cluster %s is at %s", cluster.Name, strings.Join(cluster.Addresses, ", ")))
		}
	}
	for _, r := range c.After.Routes {
		if !slices.Equal(before.Routes.In(r.Range), routes.Routes{r}) || r.SlotCount != 0 && !before.Routes.IsSpread(r.Prefix) {
			news = append(news, describeRoute(r))
		}
	}
	return strings.Join(news, "; ")
}

func describeRoute(r routes.Route) string {
	if r.Pending() {
		return fmt.Sprintf("%v is moving from %s to %s", r.Range, r.SourceCluster, r.Cluster)
	}
	return fmt.Sprintf("%v belongs to %s", r.Range, r.Cluster)
}
