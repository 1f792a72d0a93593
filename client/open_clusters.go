//go:build !wasip1

package client

import (
	"bytes"
	"cmp"
	"encoding/pem"

	"lockstep/internal/configfile"
	"lockstep/internal/locate"
	"lockstep/transport"
)

// otherClusters returns the clusters of the configuration files that may belong to the same federation: those with the same authority.
// The client does without them if it cannot read the files.
func (o *openOptions) otherClusters(found *locate.Found) (others []ConfiguredCluster) {
	all, err := locate.Clusters(o.request())
	if err != nil {
		return nil
	}
	own := o.pem
	if own == nil {
		read, _ := found.Read()
		own = &read
	}
	for _, c := range all.All {
		if authority, _ := configfile.Read(c.CA); !shareCertificate(own.CA, authority) {
			continue
		}
		other := ConfiguredCluster{Name: c.Name, Endpoints: c.Endpoints, OnlyEndpoints: c.OnlyEndpoints == "true"}
		settings := *found
		settings.ServerName.Value = c.ServerName
		settings.Transport.Value = cmp.Or(o.transport, c.Transport, found.Transport.Value)
		if settings.ServerName != found.ServerName || settings.Transport != found.Transport {
			other.network = func() (transport.Network, func(), error) { return o.openNetwork(&settings) }
		}
		others = append(others, other)
	}
	return others
}

// shareCertificate reports whether two PEM files have a block in common. While an authority is replaced, a file has two.
func shareCertificate(a, b []byte) bool {
	for x, restOfA := pem.Decode(a); x != nil; x, restOfA = pem.Decode(restOfA) {
		for y, restOfB := pem.Decode(b); y != nil; y, restOfB = pem.Decode(restOfB) {
			if bytes.Equal(x.Bytes, y.Bytes) {
				return true
			}
		}
	}
	return false
}
