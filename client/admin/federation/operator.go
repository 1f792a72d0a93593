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
	home  *client.Cluster
	clock clockwork.Clock
	// clusters holds the connections by cluster name. They are opened on demand.
	clusters map[string]*cluster
	// federation is the federation's name. known is the cluster list, merged from all routing tables read so far.
	federation string
	known      routes.Clusters
}

// cluster holds a connection to one cluster and its most recently fetched routing table.
type cluster struct {
	name       string
	client     *client.Cluster
	disconnect func()
	admin      *admin.Client
	// dialed is the table entry used to connect. It is zero if the caller supplied the address.
	dialed routes.Cluster
	table  *routes.Table
	drain  admin.Drain
	// id is the cluster ID when the table was read. The connection's ID can change after a restore.
	id string
}

// New returns an Operator that discovers the federation through c, which must already be connected.
// The Operator opens separate connections using c's credentials and must be closed before c.
func New(c *client.Client) *Operator {
	return &Operator{home: c.Home(), clock: clientapi.Of(c).Clock(), clusters: map[string]*cluster{}}
}

// Close closes the Operator's connections.
func (o *Operator) Close() {
	for _, name := range slices.Sorted(maps.Keys(o.clusters)) {
		o.clusters[name].disconnect()
	}
	clear(o.clusters)
}

// reset closes all connections and discards the cluster list, which may contain unpublished changes.
func (o *Operator) reset() {
	o.Close()
	o.known = nil
}

// dialAddresses connects to the cluster at the given addresses, whatever its name, and reads its table.
func (o *Operator) dialAddresses(ctx context.Context, addresses ...string) (*cluster, error) {
	c, err := o.dial("", addresses)
	if err != nil {
		return nil, err
	}
	c.name = "at " + strings.Join(addresses, ", ")
	if err := c.fetch(ctx, o.federation); err != nil {
		c.disconnect()
		return nil, err
	}
	c.name = c.table.Cluster
	return c, nil
}

func (o *Operator) dial(name string, addresses []string) (*cluster, error) {
	c, disconnect, err := clientapi.Of(o.home).Dial(name, addresses)
	if err != nil {
		return nil, &ClusterError{name, err}
	}
	return &cluster{name: name, client: c, disconnect: disconnect, admin: admin.New(c)}, nil
}

// keep stores c, replacing any existing connection to the same cluster.
func (o *Operator) keep(c *cluster) {
	if old := o.clusters[c.name]; old != nil {
		old.disconnect()
	}
	o.clusters[c.name] = c
}

// connect returns a connection to the named cluster, which must be the home cluster or a known member.
func (o *Operator) connect(name string) (*cluster, error) {
	entry, known := o.known.Find(name)
	// Reuse the connection, unless it has never worked and the cluster's addresses have changed.
	if c := o.clusters[name]; c != nil && (c.table != nil || slices.Equal(c.dialed.Addresses, entry.Addresses)) {
		return c, nil
	}
	if !known && name != o.home.Name() {
		return nil, reject("federation %s has no cluster %q: its clusters are %q", o.federation, name, o.known.Names())
	}
	c, err := o.dial(name, entry.Addresses)
	if err != nil {
		return nil, err
	}
	c.dialed = entry
	o.keep(c)
	return c, nil
}

// checkUnchanged returns an error if the cluster ID has changed since the table was read.
func (c *cluster) checkUnchanged() error {
	if clientapi.Of(c.client).ClusterID() != c.id {
		return reject("cluster %s was restored during the operation: try again", c.name)
	}
	return nil
}

func (c *cluster) isActive() bool { return c.table.Active }

// checkCurrent returns an error if entry has a newer epoch than c, which means that c has been replaced.
func (c *cluster) checkCurrent(entry routes.Cluster) error {
	if c.table.OwnCluster().Epoch >= entry.Epoch {
		return nil
	}
	return reject("cluster %s was replaced by a newer one at %q: stop the old cluster. If the newer one is gone, back up the old one and "+
		"restore it with an --above-token that exceeds %d and every token that a resource has seen", c.name, entry.Addresses, entry.Epoch)
}

// wrap annotates an error with the cluster name.
func (c *cluster) wrap(err error) error {
	if err == nil {
		return nil
	}
	return &ClusterError{c.name, err}
}

// fetch reads the table. Unless federation is empty, the cluster must belong to it.
func (c *cluster) fetch(ctx context.Context, federation string) error {
	table, drain, err := c.admin.Routes(ctx)
	switch {
	case err != nil:
		return c.wrap(err)
	case table == nil && federation == "":
		return reject("cluster %s is not part of a federation: run `lockstep routes init` first", c.client.Name())
	case table == nil:
		return &standaloneError{cluster: c.client.Name(), federation: federation}
	case federation != "" && table.Federation != federation:
		return reject("cluster %s belongs to federation %s, not to %s: check the address", table.Cluster, table.Federation, federation)
	case table.Cluster != c.client.Name():
		return reject("cluster %s has the data of cluster %s: restore a backup under its own name", c.client.Name(), table.Cluster)
	}
	c.table, c.drain = table, drain
	c.id = clientapi.Of(c.client).ClusterID()
	return nil
}

// learn merges the cluster list from c's table into o.known.
func (o *Operator) learn(c *cluster) {
	o.federation = c.table.Federation
	news := slices.Clone(c.table.Clusters)
	for i := range news {
		if news[i].Name == c.name && !c.isActive() {
			news[i].Epoch = 0 // publishing the epoch deactivates the old cluster, so leave that to announce
		}
	}
	o.known = o.known.Merge(news...)
}

// read fetches the routing tables of the named clusters.
func (o *Operator) read(ctx context.Context, names ...string) ([]*cluster, error) {
	var all []*cluster
	for _, name := range names {
		c, err := o.connect(name)
		if err != nil {
			return nil, err
		}
		if err := c.fetch(ctx, o.federation); err != nil {
			return nil, err
		}
		o.learn(c)
		all = append(all, c)
	}
	return all, nil
}

// begin loads the federation's name and members from the home cluster.
func (o *Operator) begin(ctx context.Context) error {
	_, err := o.read(ctx, o.home.Name())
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

func (s *Status) member(name string) (Member, bool) {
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
	if err := o.begin(ctx); err != nil {
		return nil, err
	}
	return o.collectStatus(ctx), nil
}

func (o *Operator) collectStatus(ctx context.Context) *Status {
	for {
		asked := o.known
		s := o.askAll(ctx)
		if asked.Equal(o.known) {
			return s
		}
	}
}

func (o *Operator) askAll(ctx context.Context) *Status {
	ctx, cancel := clockwork.WithTimeout(ctx, o.clock, statusTimeout)
	defer cancel()
	names := o.known.Names()
	s := &Status{Federation: o.federation, Clusters: make([]Member, len(names))}
	var asking sync.WaitGroup
	for i, name := range names {
		m := &s.Clusters[i]
		m.Cluster, _ = o.known.Find(name)
		c, err := o.connect(name)
		if err != nil {
			m.Err = err
			continue
		}
		asking.Go(func() { m.Err = c.fetch(ctx, s.Federation) })
	}
	asking.Wait()
	for i := range s.Clusters {
		m := &s.Clusters[i]
		if m.Err != nil {
			continue
		}
		c := o.clusters[m.Name]
		o.learn(c)
		m.Err = c.checkCurrent(m.Cluster)
		if m.Err != nil {
			continue
		}
		m.Table, m.Drain = c.table, c.drain
		m.Client = c.client
		if c.table.Active {
			s.Routes = s.Routes.Merge(c.table.Routes)
		}
	}
	return s
}

// Unserved returns the routes whose owner is reachable but is not serving them. This happens briefly
// during every move. If it persists, call Sync.
func (s *Status) Unserved() (unserved []routes.Route) {
	for _, m := range s.Clusters {
		for _, r := range s.Routes.OwnedBy(m.Name) {
			if m.Err == nil && !m.Table.ServesRange(r.Range) {
				unserved = append(unserved, r)
			}
		}
	}
	return unserved
}
