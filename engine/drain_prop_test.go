package engine

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
	"lockstep/api/routes"
)

// routesOne generates a routing command. It also transfers busy ranges, because Apply must tolerate
// any log contents.
func (w *world) routesOne(t *rapid.T) Command {
	header, table, last := w.header(t), w.known.Routes(), w.known.LastToken()
	path := oneOf(t, propPaths, "path")
	r := routes.Range{Prefix: oneOf(t, []string{routes.Root, lockpath.Namespace(path)}, "prefix")}
	if table != nil && table.Routes.IsSpread(r.Prefix) {
		r.FirstSlot, r.SlotCount = routes.Slot(path), 1
	}
	switch kind := pick(t, 10, "step"); {
	case table == nil:
		return &InitRoutes{Request: header, Federation: "f", Cluster: "here"}
	case len(table.Clusters) == 1:
		return &SetClusters{Request: header, Federation: "f", Clusters: routes.Clusters{{Name: "there"}}}
	case kind < 4:
		return &Drain{Request: header, Range: r, TargetCluster: "there", Timeout: MaxDrain, Writable: kind < 2}
	case kind < 6:
		return &TransferRange{Request: header, DrainNumber: w.known.Draining().DrainNumber}
	case kind < 7:
		return &SpreadNamespace{Request: header, Path: "/a"}
	case kind < 8:
		value := oneOf(t, []CopiedValue{{Path: path}, {Path: path, Data: "12345", Version: Version(last + 2), Principal: "r"}}, "value")
		return &CopyValues{Request: header, Range: r, FencingNumber: last, Values: []CopiedValue{value}}
	}
	back := *table
	back.Routes = table.Routes.With(routes.Route{Range: r, Cluster: "here", Version: uint64(last + 5)})
	return &SetRoutes{Request: header, Table: back}
}

// RejectGive validates transfers against a stale view, so an idle range must not change once it is read-only.
func TestProp_IdleRangeDoesNotChangeUnderItsDrain(t *testing.T) {
	compared := 0
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(smallLimits())
		w.federated = true
		for range 200 {
			before := w.known.View()
			w.apply(w.entry(t, 1))
			d := before.Draining()
			if d.DrainNumber == 0 || d.DrainNumber != w.known.Draining().DrainNumber || before.Summarize(d.Range).BusyLocks > 0 {
				continue
			}
			after := w.known.View().Summarize(d.Range)
			require.Zero(t, after.BusyLocks)
			if !d.Writable {
				require.Equal(t, before.Summarize(d.Range).Digest, after.Digest)
				compared++
			}
		}
		restored, err := Restore(bytes.NewReader(snapshot(t, w.known)), Config{})
		require.NoError(t, err)
		require.Equal(t, w.known.Digest(), restored.Digest())
	})
	require.Positive(t, compared)
}
