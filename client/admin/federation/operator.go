package federation

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
)

// statusTimeout is how long to wait for a cluster that the operation can proceed without. It is long
// enough for an election.
const statusTimeout = 3 * time.Second

// Operator manages a federation's membership and routing. It is not safe for concurrent use.
type Operator struct {
	homeCluster *client.Cluster
	clock       clockwork.Clock
	// connsByName holds the connections, which are opened on demand.
	connsByName    map[string]*clusterConn
	federationName string
	// knownClusters is merged from all routing tables read so far.
	knownClusters routes.Clusters
}

// clusterConn holds a connection to one cluster and its most recently fetched routing table.
type clusterConn struct {
	name       string
	client     *client.Cluster
	disconnect func()
	admin      *admin.Client
	// dialedTableEntry is the table entry used to connect. It is zero if the caller supplied the address.
	dialedTableEntry routes.Cluster
	table            *routes.Table
	activeDrain      admin.Drain
	// clusterID is the cluster ID when the table was read. The connection's ID can change after a restore.
	clusterID string
}

// New returns an Operator that discovers the federation through c, which must already be connected.
// The Operator opens separate connections using c's credentials and must be closed before c.
func New(c *client.Client) *Operator {
	return &Operator{homeCluster: c.Home(), clock: clientapi.Of(c).Clock(), connsByName: map[string]*clusterConn{}}
}

// Close closes the Operator's connections.
func (o *Operator) Close() {
	for _, name := range slices.Sorted(maps.Keys(o.connsByName)) {
		o.connsByName[name].disconnect()
	}
	clear(o.connsByName)
}

// resetConns closes all connections and discards the cluster list, which may contain unpublished changes.
func (o *Operator) resetConns() {
	o.Close()
	o.knownClusters = nil
}

// dialAddresses connects to the cluster at the given addresses, whatever its name, and reads its table.
func (o *Operator) dialAddresses(ctx context.Context, addresses ...string) (*clusterConn, error) {
	c, err := o.dial("", addresses)
	if err != nil {
		return nil, err
	}
	c.name = "at " + strings.Join(addresses, ", ")
	if err := c.fetchTable(ctx, o.federationName); err != nil {
		c.disconnect()
		return nil, err
	}
	c.name = c.table.Cluster
	return c, nil
}

func (o *Operator) dial(name string, addresses []string) (*clusterConn, error) {
	c, disconnect, err := clientapi.Of(o.homeCluster).Dial(name, addresses)
	if err != nil {
		return nil, &ClusterError{name, err}
	}
	return &clusterConn{name: name, client: c, disconnect: disconnect, admin: admin.New(c)}, nil
}

// storeConn stores c, replacing any existing connection to the same cluster.
func (o *Operator) storeConn(c *clusterConn) {
	if old := o.connsByName[c.name]; old != nil {
		old.disconnect()
	}
	o.connsByName[c.name] = c
}

// getOrDialCluster returns a connection to the named cluster, which must be the home cluster or a known member.
func (o *Operator) getOrDialCluster(name string) (*clusterConn, error) {
	entry, known := o.knownClusters.Find(name)
	// Reuse the connection, unless it has never worked and the cluster's addresses have changed.
	if c := o.connsByName[name]; c != nil && (c.table != nil || slices.Equal(c.dialedTableEntry.Addresses, entry.Addresses)) {
		return c, nil
	}
	if !known && name != o.homeCluster.Name() {
		return nil, newRouteConflictError("federation %s has no cluster %q: its clusters are %q", o.federationName, name, o.knownClusters.Names())
	}
	c, err := o.dial(name, entry.Addresses)
	if err != nil {
		return nil, err
	}
	c.dialedTableEntry = entry
	o.storeConn(c)
	return c, nil
}

// checkIDUnchanged returns an error if the cluster ID has changed since the table was read.
func (c *clusterConn) checkIDUnchanged() error {
	if clientapi.Of(c.client).ClusterID() != c.clusterID {
		return newRouteConflictError("cluster %s was restored during the operation: try again", c.name)
	}
	return nil
}

func (c *clusterConn) isActive() bool { return c.table.Active }

// checkNotReplaced returns an error if entry has a newer epoch than c, which means that c has been replaced.
func (c *clusterConn) checkNotReplaced(entry routes.Cluster) error {
	if c.table.LocalCluster().Epoch >= entry.Epoch {
		return nil
	}
	return newRouteConflictError(
		"cluster %s was replaced by a newer one at %q: stop the old cluster. If the newer one is gone, back up the old one and "+
			"restore it with an --above-token that exceeds %d and every token that a resource has seen", c.name, entry.Addresses, entry.Epoch)
}

func (c *clusterConn) wrapError(err error) error {
	if err == nil {
		return nil
	}
	return &ClusterError{c.name, err}
}

// fetchTable reads the table. Unless federation is empty, the cluster must belong to it.
func (c *clusterConn) fetchTable(ctx context.Context, federation string) error {
	table, drain, err := c.admin.Routes(ctx)
	switch {
	case err != nil:
		return c.wrapError(err)
	case table == nil && federation == "":
		return newRouteConflictError("cluster %s is not part of a federation: run `lockstep routes init` first", c.client.Name())
	case table == nil:
		return &standaloneError{cluster: c.client.Name(), federation: federation}
	case federation != "" && table.Federation != federation:
		return newRouteConflictError("cluster %s belongs to federation %s, not to %s: check the address",
			table.Cluster, table.Federation, federation)
	case table.Cluster != c.client.Name():
		return newRouteConflictError("cluster %s has the data of cluster %s: restore a backup under its own name", c.client.Name(), table.Cluster)
	}
	c.table, c.activeDrain = table, drain
	c.clusterID = clientapi.Of(c.client).ClusterID()
	return nil
}

func (o *Operator) mergeClusterList(c *clusterConn) {
	o.federationName = c.table.Federation
	entries := slices.Clone(c.table.Clusters)
	for i := range entries {
		if entries[i].Name == c.name && !c.isActive() {
			entries[i].Epoch = 0 // publishing the epoch deactivates the old cluster, so leave that to announceClusters
		}
	}
	o.knownClusters = o.knownClusters.Merge(entries...)
}

func (o *Operator) fetchTables(ctx context.Context, names ...string) ([]*clusterConn, error) {
	var all []*clusterConn
	for _, name := range names {
		c, err := o.getOrDialCluster(name)
		if err != nil {
			return nil, err
		}
		if err := c.fetchTable(ctx, o.federationName); err != nil {
			return nil, err
		}
		o.mergeClusterList(c)
		all = append(all, c)
	}
	return all, nil
}

// loadFederation loads the federation's name and members from the home cluster.
func (o *Operator) loadFederation(ctx context.Context) error {
	_, err := o.fetchTables(ctx, o.homeCluster.Name())
	return err
}

// Status is the state of a federation.
type Status struct {
	Federation string
	// Routes holds the merged routes from all active clusters.
	Routes routes.Routes
	// Clusters lists the members, sorted by name. Removed clusters are excluded.
	Clusters []Member
}

// Member is the status of one cluster.
type Member struct {
	routes.Cluster
	// Err is set if the cluster could not be queried. The remaining fields are then zero.
	Err   error
	Table *routes.Table
	Drain admin.Drain
	// Client is a connection to this cluster. It is valid until the next Add, Activate or Close.
	Client *client.Cluster
}

func (m Member) isActive() bool { return m.Err == nil && m.Table.Active }

func (s *Status) findMember(name string) (Member, bool) {
	for _, m := range s.Clusters {
		if m.Name == name {
			return m, true
		}
	}
	return Member{}, false
}

// Status fetches the routing table from every cluster. It only returns an error if the request to the
// home cluster fails.
func (o *Operator) Status(ctx context.Context) (*Status, error) {
	if err := o.loadFederation(ctx); err != nil {
		return nil, err
	}
	return o.collectStatus(ctx), nil
}

func (o *Operator) collectStatus(ctx context.Context) *Status {
	for {
		knownBefore := o.knownClusters
		s := o.queryKnownClusters(ctx)
		if knownBefore.Equal(o.knownClusters) {
			return s
		}
	}
}

func (o *Operator) queryKnownClusters(ctx context.Context) *Status {
	ctx, cancel := clockwork.WithTimeout(ctx, o.clock, statusTimeout)
	defer cancel()
	names := o.knownClusters.Names()
	s := &Status{Federation: o.federationName, Clusters: make([]Member, len(names))}
	var wg sync.WaitGroup
	for i, name := range names {
		m := &s.Clusters[i]
		m.Cluster, _ = o.knownClusters.Find(name)
		c, err := o.getOrDialCluster(name)
		if err != nil {
			m.Err = err
			continue
		}
		wg.Go(func() { m.Err = c.fetchTable(ctx, s.Federation) })
	}
	wg.Wait()
	for i := range s.Clusters {
		m := &s.Clusters[i]
		if m.Err != nil {
			continue
		}
		c := o.connsByName[m.Name]
		o.mergeClusterList(c)
		m.Err = c.checkNotReplaced(m.Cluster)
		if m.Err != nil {
			continue
		}
		m.Table, m.Drain = c.table, c.activeDrain
		m.Client = c.client
		if c.table.Active {
			s.Routes = s.Routes.Merge(c.table.Routes)
		}
	}
	return s
}

// UnservedRoutes returns the routes whose owner is reachable but is not serving them. This happens briefly
// during every move. If it persists, call Sync.
func (s *Status) UnservedRoutes() (unserved []routes.Route) {
	for _, m := range s.Clusters {
		for _, r := range s.Routes.OwnedBy(m.Name) {
			if m.Err == nil && !m.Table.ServesRange(r.Range) {
				unserved = append(unserved, r)
			}
		}
	}
	return unserved
}
