package engine

import "lockstep/api/routes"

// Minimum encoded sizes.
const (
	minRouteBytes       = 8
	minClusterBytes     = 6
	minCopiedValueBytes = 11
	minCopyMarkBytes    = 4
)

func (x codec) pathRange(r *routes.Range) codec {
	return x.string(&r.Prefix).uint32(&r.FirstSlot).uint32(&r.SlotCount)
}

func (x codec) clusters(all *routes.Clusters) codec {
	x = elements(x, (*[]routes.Cluster)(all), minClusterBytes)
	for i := range *all {
		c := &(*all)[i]
		x = x.string(&c.Name).uint(&c.Epoch).uint32(&c.StateChanges).uint32(&c.AddressRevision).
			addresses(&c.Addresses).addresses(&c.FormerAddresses)
	}
	return x
}

func (x codec) addresses(all *[]string) codec {
	x = elements(x, all, 1)
	for i := range *all {
		x = x.string(&(*all)[i])
	}
	return x
}

func (x codec) table(t *routes.Table) codec {
	x = x.string(&t.Federation).string(&t.Cluster).bool(&t.Active).uint(&t.LastToken).clusters(&t.Clusters)
	x = elements(x, (*[]routes.Route)(&t.Routes), minRouteBytes)
	for i := range t.Routes {
		r := &t.Routes[i]
		x = x.pathRange(&r.Range).string(&r.Cluster).uint(&r.Version).string(&r.SourceCluster).uint(&r.Digest).uint(&r.AcceptedVersion)
	}
	return x
}

func (x codec) copiedValue(v *CopiedValue) codec {
	x = x.string(&v.Path).string(&v.Data).version(&v.Version).string(&v.Principal).byte((*byte)(&v.Kind)).string(&v.ID)
	x = optional(x, &v.Bucket, codec.bucket)
	x = optional(x, &v.Run, codec.run)
	return x.string(&v.NonceHash).duration(&v.ExpiresIn).string(&v.Floor)
}

func (x codec) copiedValues(values *[]CopiedValue) codec {
	x = elements(x, values, minCopiedValueBytes)
	for i := range *values {
		x = x.copiedValue(&(*values)[i])
	}
	return x
}

// federation encodes the last section of the snapshot header. The section is omitted for standalone clusters.
func (x codec) federation(st *state) codec {
	if !x.writes() && len(x.data) > 0 {
		st.federation = &federation{table: new(routes.Table)}
	}
	f := st.federation
	if f == nil {
		return x
	}
	x = x.table(f.table).pathRange(&f.drain.Range).string(&f.drain.TargetCluster).token(&f.drain.DrainNumber).logTime(&f.drain.ExpiresAt)
	x = x.bool(&f.drain.Writable)
	x = elements(x.uint(&f.recopies), &f.copies, minCopyMarkBytes)
	for i := range f.copies {
		x = x.pathRange(&f.copies[i].Range).token(&f.copies[i].number)
	}
	return x
}
