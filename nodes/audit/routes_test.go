package audit

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/api/routes"
)

func TestRouteChangeRecordsOnlyNewRoutes(t *testing.T) {
	before := routes.Table{Federation: "f", Active: true, Clusters: routes.Clusters{{Name: "a"}}, Routes: routes.Routes{
		{Range: routes.Range{Prefix: "/"}, Cluster: "a"}, {Range: routes.Range{Prefix: "/x", SlotCount: routes.SlotsPerNamespace}, Cluster: "a"},
	}}
	assert.Equal(t, "federation f; activated; cluster a is active; / belongs to a; /x (slots 0-255) belongs to a",
		formatRouteChanges(&routes.TableChange{After: &before}))

	after := before
	after.Clusters = before.Clusters.Merge(routes.Cluster{Name: "b"}, routes.Cluster{Name: "a", Epoch: 2})
	after.Routes = before.Routes.WithRoute(routes.Route{
		Range: routes.Range{Prefix: "/x", FirstSlot: 16, SlotCount: 16}, Cluster: "b", Version: 9,
	})
	assert.Equal(t, "cluster a was restored or wiped; cluster b is active; /x (slots 16-31) belongs to b",
		formatRouteChanges(&routes.TableChange{Before: &before, After: &after}))
}
