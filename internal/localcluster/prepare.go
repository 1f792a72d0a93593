package localcluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
)

// Prepare loads or creates the cluster's topology and writes any missing files. The number of nodes
// must not exceed MaxNodes. If it is zero, an existing cluster keeps its size and a new cluster has
// three nodes.
//
// Prepare returns ErrDataDirUnusable if the directory contains a cluster with a different size or host, and
// ErrInUse if one of the cluster's ports is in use.
func (l DirLayout) Prepare(nodes int, from BasePorts) (*Topology, error) {
	if nodes < 0 || nodes > MaxNodes {
		return nil, fmt.Errorf("%w: invalid cluster size %d: must be between 1 and %d", ErrDataDirUnusable, nodes, MaxNodes)
	}
	topology, err := l.ReadTopology()
	switch {
	case err != nil:
	case topology == nil:
		topology, err = l.newTopology(cmp.Or(nodes, 3), from)
	case nodes != 0 && nodes != len(topology.Members):
		err = fmt.Errorf("%w: %s contains a %d-node cluster: omit --nodes %d, or use a different --data directory",
			ErrDataDirUnusable, l.RootDir, len(topology.Members), nodes)
	case topology.AdvertiseHost == "" && l.AdvertiseHost != "":
		err = fmt.Errorf("%w: %s was created without --insecure-host: omit the flag, or use a different --data directory",
			ErrDataDirUnusable, l.RootDir)
	case topology.AdvertiseHost != l.AdvertiseHost:
		err = fmt.Errorf("%w: %s was created with --insecure-host %s: pass the same flag, or use a different --data directory",
			ErrDataDirUnusable, l.RootDir, topology.AdvertiseHost)
	default:
		err = topology.checkPortsFree()
	}
	if err != nil {
		return nil, err
	}
	for i := range topology.Members {
		topology.Members[i].RedisAddress = ""
	}
	return topology, l.WriteFiles(topology)
}

// WriteFiles creates any missing files for p. The topology itself is written last, so an interrupted
// setup is redone on the next start.
func (l DirLayout) WriteFiles(p *Topology) error {
	if err := l.ensureCertificates(p); err != nil {
		return err
	}
	for _, m := range p.Members {
		if isFileMissing(l.NodeConfigPath(m.Node)) {
			if err := writeFileAtomic(l.NodeConfigPath(m.Node), l.renderNodeConfig(p, m), 0o600); err != nil {
				return fmt.Errorf("%w: %w", ErrDataDirUnusable, err)
			}
		}
	}
	if err := writeFileAtomic(filepath.Join(l.ClientDir(), "endpoints"), []byte(strings.Join(p.Addresses(), ",")+"\n"), 0o644); err != nil {
		return fmt.Errorf("%w: %w", ErrDataDirUnusable, err)
	}
	p.Version = topologyVersion
	data, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	if err := writeFileAtomic(l.topologyFile(), append(data, '\n'), 0o644); err != nil {
		return fmt.Errorf("%w: %w", ErrDataDirUnusable, err)
	}
	return nil
}
