package multiread

import (
	"bytes"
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

// Owners returns the clusters that may have locks at or below a prefix: the one that serves it, or else all.
func Owners(ctx context.Context, c *client.Client, prefix string, options ...client.ReadOption) ([]*client.Cluster, error) {
	all, err := c.Clusters(ctx)
	if err != nil || len(all) == 1 || prefix == "/" || isSpread(ctx, all, prefix) {
		return all, err
	}
	read, err := Probe(ctx, c, prefix, options...) // it follows the routes, also without a quorum if the options allow that
	if err != nil {
		return nil, err
	}
	if len(read.Parts) > 1 {
		return all, nil
	}
	owner, err := c.In(read.Cluster)
	return []*client.Cluster{owner}, err
}

// isSpread asks all clusters whether a prefix is a spread namespace, and waits only for the first response.
func isSpread(ctx context.Context, all []*client.Cluster, prefix string) bool {
	ctx, responded := context.WithCancel(ctx)
	defer responded()
	spread := make([]bool, len(all))
	Each(all, func(i int, c *client.Cluster) error {
		table, _, err := admin.New(c).Routes(ctx, client.ReadStale(client.AnyAge))
		if table != nil && table.Confirmed {
			spread[i] = table.Routes.IsSpread(prefix)
			responded()
		}
		return err
	})
	return slices.Contains(spread, true)
}

// Each calls ask for all clusters concurrently, and returns their errors in the same order. If there are several clusters, each error
// names its own.
func Each(clusters []*client.Cluster, ask func(i int, c *client.Cluster) error) []error {
	errs := make([]error, len(clusters))
	var asking sync.WaitGroup
	for i, c := range clusters {
		asking.Go(func() {
			errs[i] = ask(i, c)
			if errs[i] != nil && len(clusters) > 1 {
				errs[i] = &federation.ClusterError{Cluster: c.Name(), Err: errs[i]}
			}
		})
	}
	asking.Wait()
	return errs
}

// Printer prints what one cluster has. It may return a [render.EmptyError].
type Printer func(c *client.Cluster, out cli.Output, format render.Format) error

// PrintAll prints what the Owners of a prefix have. It prints the parts of those that answer, and returns the errors of the others.
func PrintAll(ctx context.Context, c *client.Client, out cli.Output, flags *cli.ReadFlags, prefix string, printOne Printer) error {
	clusters, err := Owners(ctx, c, prefix, flags.Options()...)
	if err != nil {
		return err
	}
	format := *flags.Format
	if len(clusters) == 1 {
		return printOne(clusters[0], out, format)
	}
	if format == render.YAML {
		format = render.JSON // for render.WriteParts
	}
	parts, notes := make([]render.Part, len(clusters)), make([]bytes.Buffer, len(clusters))
	errs := Each(clusters, func(i int, c *client.Cluster) error {
		parts[i].Cluster = c.Name()
		return printOne(c, cli.Output{Stdout: &parts[i].Output, Stderr: &notes[i]}, format)
	})
	var failed, exit error
	var empty []error
	for i, err := range errs {
		switch {
		case errors.As(err, new(*render.EmptyError)):
			empty = append(empty, err)
		case errors.As(err, new(cli.ExitError)): // it would hide the other errors
			exit = err
		case err != nil:
			parts[i].Problem = cli.Message(err)
			failed = errors.Join(failed, err)
		}
	}
	if len(empty) == len(clusters) {
		return empty[0]
	}
	failed = errors.Join(failed, render.WriteParts(out.Stdout, *flags.Format, parts))
	for i := range notes {
		for line := range bytes.Lines(notes[i].Bytes()) {
			out.Notef("cluster %s: %s", parts[i].Cluster, string(bytes.TrimSpace(bytes.TrimPrefix(line, []byte("lockstep:")))))
		}
	}
	if failed != nil {
		return failed
	}
	return exit
}

// Connect waits until the client of a cluster knows its members.
func Connect(ctx context.Context, c *client.Cluster) error {
	if len(c.Members()) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	_, err := admin.New(c).Status(ctx, "")
	return err
}
