package engine

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
)

// routes parses routing commands. The cluster under test is named "here".
func (s *scenario) routes(w words) Command {
	name, number := w.text("federation", "f"), Token(w.number("number", 0))
	switch w.name(0) {
	case "require-routes":
		return &RequireRoutes{Federation: name, Cluster: "here"}
	case "init-routes":
		return &InitRoutes{Request: s.header(w), Federation: name, Cluster: "here"}
	case "cluster":
		news := routes.Cluster{Name: w.name(2), Epoch: w.number("epoch", 1), StateChanges: uint32(w.number("stage", 0))}
		return &SetClusters{Request: s.header(w), Federation: name, Clusters: routes.Clusters{news}}
	case "routes":
		return &SetRoutes{Request: s.header(w), Table: s.table(w)}
	case "activate":
		c := &ActivateCluster{Request: s.header(w), Table: s.table(w), OldClusterStopped: w.has("stopped"), NewFederation: w.has("first")}
		c.Table.Cluster, c.Table.Active = w.text("cluster", "here"), false
		c.Token = Token(w.number("clock", 0))
		return c
	case "spread":
		return &SpreadNamespace{Request: s.header(w), Path: w.name(2)}
	case "drain":
		return &Drain{
			Request: s.header(w), Range: rangeOf(w.name(2)), TargetCluster: w.text("to", "there"), DrainNumber: number,
			Timeout: w.duration("for", time.Minute), Writable: w.has("writable"),
		}
	case "give":
		return &TransferRange{Request: s.header(w), DrainNumber: number}
	case "accept":
		return &AcceptRange{
			Request: s.header(w), Range: rangeOf(w.name(2)), RouteVersion: number,
			Digest: w.number("digest", 0), CopyRequests: w.number("recopies", 0), AllowLoss: w.has("allow-loss"),
		}
	}
	c := &CopyValues{Request: s.header(w), Range: rangeOf(w.name(2)), FencingNumber: number}
	for _, text := range w.names[3:] {
		path, data, version := s.triple(text)
		c.Values = append(c.Values, CopiedValue{Path: path, Data: data, Version: Version(version), Principal: "writer"})
	}
	return c
}

// table parses routes such as /a:there:7, using the engine's current cluster list. The first route
// must be for "/". The form /a:here<there:7 is a pending route with digest 0.
func (s *scenario) table(w words) routes.Table {
	table := routes.Table{Federation: "f", Cluster: "there", Active: !w.has("unconfirmed"), LastToken: w.number("counter", 0)}
	table.Clusters = s.engine.Routes().Clusters.Merge()
	if w.has("outdated") {
		table.Clusters[0].Epoch--
	}
	for _, text := range w.names[2:] {
		if text[0] == '/' {
			r, owner, number := s.triple(text)
			owner, source, _ := strings.Cut(owner, "<")
			table.Routes = table.Routes.With(routes.Route{Range: rangeOf(r), Cluster: owner, Version: number, SourceCluster: source})
		}
	}
	return table
}

func (s *scenario) triple(text string) (first, second string, third uint64) {
	parts := strings.Split(text, ":")
	require.Len(s.t, parts, 3)
	third, err := strconv.ParseUint(parts[2], 10, 64)
	require.NoError(s.t, err)
	return parts[0], parts[1], third
}

// rangeOf parses a range such as /a or /a@16+8, which means 8 slots starting at slot 16.
func rangeOf(text string) (r routes.Range) {
	prefix, slots, _ := strings.Cut(text, "@")
	_, _ = fmt.Sscanf(slots, "%d+%d", &r.FirstSlot, &r.SlotCount)
	r.Prefix = prefix
	return r
}

func printTable(b *strings.Builder, v *FilteredView) {
	table := v.Routes()
	fmt.Fprintf(b, "confirmed=%v counter=%d drain=%d\n", table.Active, table.LastToken, v.Draining().DrainNumber)
	for _, r := range table.Routes {
		fmt.Fprintf(b, "%v to %s number=%d\n", r.Range, r.Cluster, r.Version)
	}
}

// mayGive returns the result of RejectGive for an empty target.
func mayGive(v *View, number Token) string {
	if rejection := v.RejectGive(&TransferRange{DrainNumber: number}); rejection != nil {
		return rejection.Detail + "\n"
	}
	return "needs the log\n"
}
