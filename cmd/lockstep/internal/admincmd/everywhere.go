package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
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
	return fmt.Errorf("the change is made in %s, but NOT IN %s; to finish it later, run `lockstep routes sync --from %s`\n%w",
		strings.Join(done, ", "), strings.Join(failed, ", "), done[0], errors.Join(e.errs...))
}
