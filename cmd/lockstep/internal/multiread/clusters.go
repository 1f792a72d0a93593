package multiread

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

// OwningClusters returns the clusters that may have locks under prefix. This is the owning cluster if there is
// only one, and all clusters otherwise.
func OwningClusters(ctx context.Context, c *client.Client, prefix string, options ...client.ReadOption) ([]*client.Cluster, error) {
	all, err := c.Clusters(ctx)
	if err != nil || len(all) == 1 || prefix == "/" || isSpreadNamespace(ctx, all, prefix) {
		return all, err
	}
	read, err := CheckPrefixListable(ctx, c, prefix, options...) // the response identifies the cluster that owns prefix
	if err != nil {
		return nil, err
	}
	if len(read.Clusters) > 1 {
		return all, nil
	}
	owner, err := c.ClusterByName(read.Cluster)
	return []*client.Cluster{owner}, err
}

// isSpreadNamespace reports whether prefix is a spread namespace. It queries all clusters and uses
// the first response.
func isSpreadNamespace(ctx context.Context, all []*client.Cluster, prefix string) bool {
	ctx, responded := context.WithCancel(ctx)
	defer responded()
	spread := make([]bool, len(all))
	ForEachCluster(all, func(i int, c *client.Cluster) error {
		table, _, err := admin.New(c).Routes(ctx, client.ReadStale(client.AnyAge))
		if table != nil && table.Active {
			spread[i] = table.Routes.IsSpread(prefix)
			responded()
		}
		return err
	})
	return slices.Contains(spread, true)
}

// ForEachCluster calls fn for all clusters concurrently and returns the errors in the same order. If
// there are multiple clusters, each error includes the cluster name.
func ForEachCluster(clusters []*client.Cluster, fn func(i int, c *client.Cluster) error) []error {
	errs := make([]error, len(clusters))
	var wg sync.WaitGroup
	for i, c := range clusters {
		wg.Go(func() {
			errs[i] = fn(i, c)
			if errs[i] != nil && len(clusters) > 1 {
				errs[i] = &federation.ClusterError{Cluster: c.Name(), Err: errs[i]}
			}
		})
	}
	wg.Wait()
	return errs
}

// PrintFunc prints the results from one cluster. It may return a [render.EmptyResultError].
type PrintFunc func(c *client.Cluster, out cli.Output, format render.Format) error

// PrintPerCluster calls printOne for each cluster from OwningClusters, and combines any errors.
func PrintPerCluster(ctx context.Context, c *client.Client, out cli.Output, flags *cli.ReadFlags, prefix string, printOne PrintFunc) error {
	return StreamPerCluster(ctx, c, out, flags, prefix, func(c *client.Cluster, out cli.Output, part *render.ClusterSection) error {
		return printOne(c, out, part.Format())
	})
}

// StreamPerCluster is like PrintPerCluster, but prints each page of results as it arrives.
func StreamPerCluster(
	ctx context.Context, c *client.Client, out cli.Output, flags *cli.ReadFlags, prefix string,
	printOne func(*client.Cluster, cli.Output, *render.ClusterSection) error,
) error {
	clusters, err := OwningClusters(ctx, c, prefix, flags.Options()...)
	if err != nil {
		return err
	}
	var names []string
	for _, c := range clusters {
		names = append(names, c.Name())
	}
	listing, notes := render.NewListingWriter(out.Stdout, *flags.Format, names...), make([]bytes.Buffer, len(clusters))
	errs := ForEachCluster(clusters, func(i int, c *client.Cluster) error {
		part, problem := listing.Sections[i], ""
		err := printOne(c, cli.Output{Stdout: part, Stderr: &notes[i]}, part)
		if err != nil && !errors.As(err, new(cli.ExitError)) {
			problem = cli.FormatError(err)
		}
		part.Finish(problem)
		return err
	})
	failed := listing.Close()
	if len(clusters) == 1 {
		_, _ = notes[0].WriteTo(out.Stderr) // there is nowhere to report the failure
		return cmp.Or(errs[0], failed)
	}
	var exit error
	var empty []error
	for _, err := range errs {
		switch {
		case errors.As(err, new(*render.EmptyResultError)):
			empty = append(empty, err)
		case errors.As(err, new(cli.ExitError)): // joining an ExitError would suppress the other messages
			exit = err
		case err != nil:
			failed = errors.Join(failed, err)
		}
	}
	if len(empty) == len(clusters) {
		return empty[0]
	}
	for i := range notes {
		for line := range bytes.Lines(notes[i].Bytes()) {
			out.Notef("cluster %s: %s", names[i], string(bytes.TrimSpace(bytes.TrimPrefix(line, []byte("lockstep:")))))
		}
	}
	return cmp.Or(failed, exit)
}

// AwaitMemberDiscovery waits until the client has discovered the cluster's members.
func AwaitMemberDiscovery(ctx context.Context, c *client.Cluster) error {
	if len(c.Members()) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, NodeStatusTimeout)
	defer cancel()
	_, err := admin.New(c).Status(ctx, "")
	return err
}
