package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/internal/clientconfig"
)

const (
	completionTimeout = time.Second
	maxCompletions    = 200
)

// CompletePath completes the first argument with lock paths.
func CompletePath(conn *Connector) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, partial string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) >= 1 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return CompletePaths(conn)(cmd, args, partial)
	}
}

// CompletePaths completes all arguments before "--" with lock paths.
func CompletePaths(conn *Connector) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, partial string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if dash := cmd.ArgsLenAtDash(); dash >= 0 && dash < len(args) {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return CompleteFromCluster(conn, cmd, func(ctx context.Context, c *client.Client) (paths []cobra.Completion) {
			// Stale reads are good enough for completion.
			for l, err := range c.ListLocks(ctx, lockpath.Parent(partial), client.ReadStale(-1), client.ReadPageSize(maxCompletions)).All() {
				if err != nil || len(paths) == maxCompletions {
					break
				}
				if strings.HasPrefix(l.Path, partial) {
					paths = append(paths, cobra.CompletionWithDesc(l.Path, strings.ToLower(l.State.String())))
				}
			}
			return paths
		})
	}
}

// CompleteFromCluster connects to the cluster and calls find. It returns no completions if the cluster does not
// respond within completionTimeout.
func CompleteFromCluster(
	conn *Connector, cmd *cobra.Command, find func(context.Context, *client.Client) []cobra.Completion,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	conn.Timeout = completionTimeout
	c, err := conn.Open(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer c.Close()
	return find(ctx, c), cobra.ShellCompDirectiveNoFileComp
}

// CompleteFirstArgOnly restricts a completion function to the first argument.
func CompleteFirstArgOnly(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, partial string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return complete(cmd, args, partial)
	}
}

// CompleteChoices returns a completion function that suggests the given choices.
func CompleteChoices(choices ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp)
}

// CompleteClusterName completes cluster names from the configuration files.
func CompleteClusterName(conn *Connector) cobra.CompletionFunc {
	return func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
		clusters, err := clientconfig.LoadClusters(conn.ConfigOptions)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return clusters.Names(), cobra.ShellCompDirectiveNoFileComp
	}
}
