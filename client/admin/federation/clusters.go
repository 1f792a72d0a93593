package federation

import (
	"context"
	"slices"
	"strings"

	"lockstep/api/routes"
)

// Init makes the home cluster the first one of a federation, and the owner of all paths. Its clients notice nothing.
//
// Never call it for a cluster that has lost its data while others of its federation still run: both would serve their paths.
// Use Add at one of those.
func (o *Operator) Init(ctx context.Context, federation string) error {
	c, err := o.connect(o.home.Name())
	if err != nil {
		return err
	}
	table, _, err := c.admin.Routes(ctx)
	if err == nil && (table == nil || !table.Confirmed || table.Federation != federation) {
		err = c.admin.InitRoutes(ctx, federation)
	}
	if err != nil {
		return c.wrap(err)
	}
	return o.Sync(ctx, SyncOptions{})
}

// Add adds the cluster that has a node at one of the addresses, and returns its name. A new cluster must be empty, and owns nothing
// until ranges are moved to it. A cluster that was restored or formed again gets the ranges of its predecessor, which must have stopped.
// All clusters must answer, and must be confirmed before a new one is added.
func (o *Operator) Add(ctx context.Context, addresses []string, opts SyncOptions) (string, error) {
	if err := o.begin(ctx); err != nil {
		return "", err
	}
	c, err := o.dial("", addresses)
	if err != nil {
		return "", err
	}
	c.name = "at " + strings.Join(addresses, ", ")
	if err := o.examine(ctx, c); err != nil {
		c.disconnect()
		return "", err
	}
	o.keep(c)
	o.learn(c)
	if entry, _ := o.known.Find(c.name); entry.State() == routes.Removed {
		if err := c.copySettings(ctx, o.clusters[o.home.Name()], opts); err != nil { // it has missed all changes since
			return "", err
		}
		o.advance(entry)
	}
	return c.name, o.Sync(ctx, opts)
}

// examine rejects a cluster that must not be added. It sets the cluster's name.
func (o *Operator) examine(ctx context.Context, c *cluster) error {
	if err := c.fetch(ctx, o.federation); err != nil {
		return err
	}
	c.name = c.table.Cluster
	s := o.collectStatus(ctx)
	for _, m := range s.Clusters {
		if m.Err != nil {
			continue
		}
		if m.Name == c.name && m.Table.Self().Epoch != c.table.Self().Epoch {
			return reject("another cluster named %s still runs at %q: stop it, or give the new one another name", c.name, m.Addresses)
		}
		if node, shared := sharedNode(m, c); shared && m.Name != c.name {
			return reject("clusters %s and %s both have a node %s, whose certificate would fit both: rename one", m.Name, c.name, node)
		}
	}
	if _, known := o.known.Find(c.name); known {
		return nil
	}
	if _, knowsHome := c.table.Clusters.Find(o.home.Name()); knowsHome {
		return nil // an earlier attempt has told it
	}
	// Add ends with a sync, which would let a wiped cluster grant locks before its operator has waited for the old holders.
	for _, m := range s.Clusters {
		if m.Err == nil && !m.Table.Confirmed {
			return reject("cluster %s is not confirmed, and adding %s would confirm it: if it has lost data, "+
				"wait until its old holders have stopped; then run `lockstep routes sync`, and add %[2]s", m.Name, c.name)
		}
	}
	status, err := c.admin.Status(ctx, "")
	switch {
	case err != nil:
		return c.wrap(err)
	case len(c.table.Routes) > 0 || status.Locks > 0:
		return reject("cluster %s has routes, locks or values of its own, which it would lose: add an empty cluster", c.name)
	}
	return nil
}

func sharedNode(m Member, c *cluster) (node string, shared bool) {
	for _, theirs := range m.Client.Members() {
		for _, own := range c.client.Members() {
			if own.Node == theirs.Node {
				return own.Node, true
			}
		}
	}
	return "", false
}

// advance notes that a cluster enters its next state.
func (o *Operator) advance(entry routes.Cluster) {
	entry.Stage++
	o.known = o.known.Merge(entry)
}

// Remove moves all ranges of a cluster away, and then removes it. Slots are divided among the other clusters. Whole namespaces go to the
// cluster heir or, if that is empty, to the first by name. All clusters must answer.
//
// The cluster gets no more ranges from the start, also if Remove fails. Until it is stopped, it tells clients where their paths are.
func (o *Operator) Remove(ctx context.Context, name, heir string, opts MoveOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	if _, err := o.connect(name); err != nil {
		return err
	}
	heirs := slices.DeleteFunc(s.active(), func(other string) bool { return other == name })
	switch {
	case len(heirs) == 0:
		return reject("%s is the last cluster of the federation, and cannot be removed", name)
	case heir == "":
		heir = heirs[0]
	case !slices.Contains(heirs, heir):
		return reject("%s cannot take the ranges of %s: choose one of %q", heir, name, heirs)
	}
	if opts.DryRun {
		return o.moveAll(ctx, evacuation(s.Routes, name, heir, heirs), opts)
	}
	if err := s.failures(); err != nil {
		return err
	}
	if err := o.enter(ctx, name, routes.Leaving); err != nil {
		return err
	}
	// No range can arrive any more, and the cluster knows of all that have.
	if entry, _ := o.known.Find(name); entry.State() == routes.Leaving {
		if err := o.moveAll(ctx, evacuation(o.clusters[name].table.Routes, name, heir, heirs), opts); err != nil {
			return err
		}
	}
	return o.enter(ctx, name, routes.Removed)
}

// enter lets a cluster enter a state, if it is in the one before. All clusters have the same table before and after that.
func (o *Operator) enter(ctx context.Context, name string, state routes.State) error {
	names := o.known.Names()
	if err := o.finishHandoffs(ctx, "", names...); err != nil {
		return err
	}
	entry, _ := o.known.Find(name)
	if entry.State() != state-1 {
		return nil
	}
	for _, other := range names {
		if state == routes.Removed && len(o.clusters[other].table.Routes.OwnedBy(name)) > 0 {
			return reject("cluster %s still routes ranges to %s: try again", other, name)
		}
	}
	o.advance(entry)
	return o.exchange(ctx, names...)
}

// active returns the names of the clusters that may get ranges.
func (s *Status) active() (names []string) {
	for _, m := range s.Clusters {
		if m.State() == routes.Active {
			names = append(names, m.Name)
		}
	}
	return names
}

// evacuation returns the moves after which a cluster owns nothing.
func evacuation(all routes.Routes, name, heir string, heirs []string) (moves []routes.Route) {
	for _, prefix := range routes.Routes(all.OwnedBy(name)).Prefixes() {
		if all.IsSpread(prefix) {
			moves = append(moves, balance(all.Below(prefix), heirs)...)
		} else {
			moves = append(moves, routes.Route{Range: routes.Range{Prefix: prefix}, Cluster: heir})
		}
	}
	return moves
}
