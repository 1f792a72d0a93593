package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
	"lockstep/internal/prose"
)

// everywhere is a change of permissions, passwords or rules, which each cluster of a federation stores for itself. Without a federation, it
// has one cluster. A cluster that fails does not stop the others, because a revocation must not wait for the end of an outage.
type everywhere struct {
	// client follows the routes.
	client   *client.Client
	clusters []*client.Cluster
	// errs has the error of each cluster. A cluster with an error takes no further step.
	errs    []error
	timeout time.Duration
	// mustRerun is set for a change that a sync may undo instead of finishing.
	mustRerun bool
}

// changeEverywhere connects, and calls change.
func changeEverywhere(ctx context.Context, conn *cli.Connector, change func(*everywhere) error) error {
	return conn.Do(ctx, func(ctx context.Context, c *client.Client) error {
		clusters, err := c.Clusters(ctx)
		if err != nil {
			return err
		}
		return change(&everywhere{client: c, clusters: clusters, errs: make([]error, len(clusters)), timeout: conn.Timeout})
	})
}

// step calls do concurrently for the clusters that have not failed.
func (e *everywhere) step(ctx context.Context, do func(ctx context.Context, i int, c *client.Cluster) error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	for i, err := range multiread.Each(e.clusters, func(i int, c *client.Cluster) error {
		if e.errs[i] != nil {
			return nil //nolint:nilerr // its first error stays
		}
		return do(ctx, i, c)
	}) {
		if err != nil {
			e.errs[i] = err
		}
	}
}

// first returns the index of the first cluster that has not failed, or -1.
func (e *everywhere) first() int { return slices.Index(e.errs, nil) }

// err says which clusters lack the change, and what to do about it.
func (e *everywhere) err() error {
	var done, failed []string
	for i, c := range e.clusters {
		if e.errs[i] == nil {
			done = append(done, c.Name())
		} else {
			failed = append(failed, c.Name())
		}
	}
	if len(done) == 0 || len(failed) == 0 {
		return errors.Join(e.errs...)
	}
	advice := "run it again"
	if !e.mustRerun {
		advice += ", or `lockstep routes sync --from " + prose.ShellArg(done[0], "CLUSTER") + "`"
	}
	return fmt.Errorf("the change is made in %s, but NOT IN %s; to finish it later, %s\n%w",
		strings.Join(done, ", "), strings.Join(failed, ", "), advice, errors.Join(e.errs...))
}

// readLists returns the ACL of each cluster, or nil for one that has failed.
func (e *everywhere) readLists(ctx context.Context, op string) []*admin.Access {
	lists := make([]*admin.Access, len(e.clusters))
	e.step(ctx, func(ctx context.Context, i int, c *client.Cluster) (err error) {
		lists[i], err = accessAsOperator(ctx, c, op)
		return err
	})
	return lists
}

// checkComplete returns an error if a cluster may have joined or replaced another without the change.
// A cluster is listed in the tables before it copies revocations, and this reads the tables after
// the change. So either it has copied the change, or it shows up here.
func (e *everywhere) checkComplete(ctx context.Context) error {
	tables := make([]*routes.Table, len(e.clusters))
	e.step(ctx, func(ctx context.Context, i int, c *client.Cluster) (err error) {
		tables[i], _, err = admin.New(c).Routes(ctx)
		return err
	})
	return checkAllListed(tables)
}

// checkAllListed returns an error unless the tables come from all current clusters that they list.
func checkAllListed(tables []*routes.Table) error {
	if slices.Contains(tables, nil) {
		return nil // there is no federation, or e.err names the cluster
	}
	var known routes.Clusters
	for _, t := range tables {
		known = known.Merge(t.Clusters...)
	}
	incomplete := func(text string) error {
		return &cli.Error{Text: text, Code: cli.ExitUnavailable, Hint: "run the command again at an active cluster; see lockstep routes"}
	}
	for _, name := range known.Names() {
		entry, _ := known.Find(name)
		if !slices.ContainsFunc(tables, func(t *routes.Table) bool { return t.Cluster == name && t.Self().Epoch >= entry.Epoch }) {
			return incomplete("the change may have missed cluster " + name + ", which was added or replaced")
		}
	}
	if !slices.ContainsFunc(tables, func(t *routes.Table) bool { return t.Confirmed }) {
		return incomplete("the change has reached only inactive clusters, which may not know the others")
	}
	for _, t := range tables {
		if !t.Confirmed && !isAnnounced(t.Self(), tables) {
			return &cli.Error{
				Text: "cluster " + t.Cluster + " is inactive, and its predecessor may still be serving without the change",
				Code: cli.ExitUnavailable, Hint: "stop the old nodes; see lockstep routes activate --help",
			}
		}
	}
	return nil
}

// isAnnounced reports whether an active cluster lists this incarnation. For a replacement, that
// happens only after the operator has asserted that its predecessor has stopped.
func isAnnounced(c routes.Cluster, tables []*routes.Table) bool {
	return slices.ContainsFunc(tables, func(t *routes.Table) bool {
		entry, _ := t.Clusters.Find(c.Name)
		return t.Confirmed && entry.Epoch == c.Epoch
	})
}
