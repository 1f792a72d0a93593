package client

import (
	"context"
	"errors"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/internal/clientapi"
)

// Dial connects to a cluster in the federation, bypassing the client's routing. The caller must call
// disconnect before closing the client.
func (a internalAPI) Dial(name string, addresses []string) (c *Cluster, disconnect func(), err error) {
	c, err = a.cluster.newSiblingCluster(name, addresses)
	if err != nil {
		return nil, nil, err
	}
	if name == a.cluster.Name() && a.cluster.isConnected() { // pin the cluster ID, in case a replaced cluster is still running
		hello := a.cluster.newHello()
		c.clusterID, c.epoch = hello.GetClusterId(), hello.GetEpoch()
		c.isEpochConfirmed = true
	}
	c.start()
	return c, c.close, nil
}

// ClusterID returns the connected cluster's ID, which distinguishes it from clusters with the same name.
func (a internalAPI) ClusterID() string { return a.cluster.newHello().GetClusterId() }

// ConfiguredClusters returns the home cluster and the other configured clusters that share its CA.
func (a internalAPI) ConfiguredClusters() []clientapi.ConfiguredCluster {
	own := clientapi.ConfiguredCluster{Name: a.cluster.Name(), Endpoints: a.cluster.currentEndpoints()}
	return append([]clientapi.ConfiguredCluster{own}, a.cluster.configuredClusters()...)
}

// ProbeNode contacts a single node, accepting any cluster ID and epoch. It does not require a quorum. It
// returns the node's Welcome even if reading the table fails. The table may be stale or nil.
func (a internalAPI) ProbeNode(ctx context.Context, name, address string) (*lockstepv1.Welcome, *routes.Table, error) {
	c, err := a.cluster.newSiblingCluster(name, []string{address})
	if err != nil {
		return nil, nil, err
	}
	defer c.close()
	n, err := c.links[0].openWithRetry(ctx, address, true /* ignoreEpoch */)
	if err != nil {
		return nil, nil, err
	}
	defer n.close(errors.New("probe finished"))
	m := &lockstepv1.GetRoutes{Consistency: readOptions{maxStaleness: new(AnyAge)}.consistency()}
	f, err := n.sendAndReceive(ctx, &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_GetRoutes{GetRoutes: m}})
	if err != nil {
		return n.welcome, nil, err
	}
	if f.GetRoutes() == nil {
		return n.welcome, nil, newUnexpectedError("get routes", "", f)
	}
	table, err := c.parseRouteTable(f.GetRoutes().GetTable())
	return n.welcome, table, err
}
