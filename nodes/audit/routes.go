package audit

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/api/routes"
)

func formatRouteChanges(c *routes.TableChange) string {
	var changes []string
	before := c.Before
	if before == nil {
		before = new(routes.Table)
		changes = append(changes, "federation "+c.After.Federation)
	}
	if c.After.Active && !before.Active {
		changes = append(changes, "activated")
	}
	if before.Active && !c.After.Active {
		changes = append(changes, "deactivated by its successor")
	}
	for _, cluster := range c.After.Clusters {
		switch old, known := before.Clusters.Find(cluster.Name); {
		case !known || old.StateChanges != cluster.StateChanges:
			changes = append(changes, fmt.Sprintf("cluster %s is %v", cluster.Name, cluster.State()))
		case old.Epoch != cluster.Epoch:
			changes = append(changes, fmt.Sprintf("cluster %s was restored or wiped", cluster.Name))
		case !slices.Equal(old.Addresses, cluster.Addresses):
			changes = append(changes, fmt.Sprintf("cluster %s is at %s", cluster.Name, strings.Join(cluster.Addresses, ", ")))
		}
	}
	for _, r := range c.After.Routes {
		if !slices.Equal(before.Routes.ClipToRange(r.Range), routes.Routes{r}) || r.SlotCount != 0 && !before.Routes.IsSpread(r.Prefix) {
			changes = append(changes, formatRoute(r))
		}
	}
	return strings.Join(changes, "; ")
}

func formatRoute(r routes.Route) string {
	if r.IsPending() {
		return fmt.Sprintf("%v is moving from %s to %s", r.Range, r.SourceCluster, r.Cluster)
	}
	return fmt.Sprintf("%v belongs to %s", r.Range, r.Cluster)
}
