//go:build unix

package dev

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/cmd/internal/version"
	"lockstep/internal/localcluster"
)

const (
	// MaxClusters is the upper limit for Config.ClusterCount.
	MaxClusters       = 8
	federationName    = "dev"
	clusterPortOffset = 100
)

type clusterSpec struct {
	dirLayout localcluster.DirLayout
	topology  *localcluster.Topology
}

// initCluster waits for the nodes to start, and creates the cluster unless it exists.
func (s clusterSpec) initCluster(ctx context.Context) error {
	c, err := client.Open(ctx, client.WithDataDir(s.dirLayout.RootDir), client.WithCluster(s.topology.Cluster),
		client.WithEndpoints(s.topology.LocalAddresses()...), client.WithAgent(version.UserAgent("lockstepd-dev")),
		client.WithBackgroundConnect())
	if err != nil {
		return err
	}
	defer c.Close()
	if err := admin.New(c).InitCluster(ctx); !errors.Is(err, client.ReasonClusterExists) {
		return err
	}
	return nil
}

// prepareClusterFiles creates the files for all clusters. The first cluster uses the data directory itself, and
// the others use subdirectories named b, c and so on.
func prepareClusterFiles(first localcluster.DirLayout, cfg Config) (clusters []clusterSpec, err error) {
	if cfg.ClusterCount > 1 {
		first.ClusterName = "a"
	}
	layouts := []localcluster.DirLayout{first}
	for i := 1; i < MaxClusters; i++ {
		name := string(rune('a' + i))
		layout := localcluster.DirLayout{
			RootDir: filepath.Join(first.RootDir, name), ClusterName: name, SharedCADir: first.CADir(), AdvertiseHost: first.AdvertiseHost,
		}
		topology, err := layout.ReadTopology()
		if err != nil {
			return nil, err
		}
		if topology != nil || i < cfg.ClusterCount {
			layouts = append(layouts, layout)
		}
	}
	if cfg.ClusterCount != 0 && cfg.ClusterCount < len(layouts) {
		return nil, fmt.Errorf("%w: %s has %d clusters, not %d: omit --clusters, or use a different --data directory",
			localcluster.ErrDataDirUnusable, first.RootDir, len(layouts), cfg.ClusterCount)
	}
	for i, layout := range layouts {
		topology, err := layout.Prepare(cfg.NodeCount, localcluster.BasePorts{
			ListenPort: cfg.BasePorts.ListenPort + i*clusterPortOffset, AdminPort: cfg.BasePorts.AdminPort + i*clusterPortOffset,
		})
		if err != nil {
			return nil, err
		}
		cfg.NodeCount = len(topology.Members)
		clusters = append(clusters, clusterSpec{layout, topology})
	}
	return clusters, nil
}

func (sup *supervisor) allClusters() []clusterSpec {
	return append([]clusterSpec{{sup.dirLayout, sup.firstTopology}}, sup.otherClusters...)
}

// setUpFederation adds new clusters to the federation, creating the federation first if necessary. Clusters
// that were wiped or restored have to be reactivated manually.
func setUpFederation(ctx context.Context, clusters []clusterSpec) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var clients []*client.Client
	var tables []*routes.Table
	for _, s := range clusters {
		c, err := client.Open(ctx, client.WithDataDir(s.dirLayout.RootDir), client.WithCluster(s.topology.Cluster),
			client.WithAgent(version.UserAgent("lockstepd-dev")))
		if err != nil {
			return err
		}
		defer c.Close()
		table, _, err := admin.New(c).Routes(ctx)
		if err != nil {
			return err
		}
		clients, tables = append(clients, c), append(tables, table)
	}
	hasRoutes := func(t *routes.Table) bool { return t != nil && len(t.Routes) > 0 }
	home := max(0, slices.IndexFunc(tables, hasRoutes))
	o := federation.New(clients[home])
	defer o.Close()
	if !hasRoutes(tables[home]) {
		if err := o.Activate(ctx, clusters[home].topology.Cluster, federation.ActivateOptions{NewFederation: true}); err != nil {
			return err
		}
	}
	var failed error
	for i, s := range clusters {
		if i != home && !hasRoutes(tables[i]) {
			_, err := o.Add(ctx, s.topology.Addresses(), federation.SyncOptions{})
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// formatShardingHint returns the sharding section of the banner, or "" for a single cluster.
func (sup *supervisor) formatShardingHint(lockstep, dataFlag string) (lines string) {
	if len(sup.otherClusters) == 0 {
		return ""
	}
	var names []string
	for _, s := range sup.allClusters() {
		names = append(names, s.topology.Cluster)
	}
	return fmt.Sprintf("\nLocks are sharded across clusters %[1]s (see docs/operate/sharding.md). To move a path, run:\n"+
		"  %[2]s routes move /demo --to %[4]s%[3]s\n  %[2]s routes%[3]s\n", strings.Join(names, ", "), lockstep, dataFlag, names[1])
}
