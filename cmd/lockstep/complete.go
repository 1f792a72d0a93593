package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/internal/locate"
)

const (
	// completionPatience bounds how long shell completion waits for the paths.
	completionPatience = time.Second
	// maxCompletions bounds how many paths shell completion offers.
	maxCompletions = 200
)

// completePath completes the first argument as the path of a lock.
func (a *app) completePath(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) >= 1 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return a.completePaths(cmd, args, begun)
}

// completePaths completes arguments as paths of locks, up to the "--" before a command.
func (a *app) completePaths(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if dash := cmd.ArgsLenAtDash(); dash >= 0 && dash < len(args) {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return a.completions(cmd, func(ctx context.Context, c *client.Client) (paths []cobra.Completion) {
		// Stale reads are good enough for completion.
		for l, err := range c.ListLocks(ctx, folder(begun), client.ReadStale(-1), client.ReadPageSize(maxCompletions)).All() {
			if err != nil || len(paths) == maxCompletions {
				break
			}
			if strings.HasPrefix(l.Path, begun) {
				paths = append(paths, cobra.CompletionWithDesc(l.Path, strings.ToLower(l.State.String())))
			}
		}
		return paths
	})
}

// folder returns the deepest path that contains every path beginning with begun.
func folder(begun string) string { return cmp.Or(parent(begun), "/") }

// completeMember completes the first argument as the name of a member.
func (a *app) completeMember() cobra.CompletionFunc {
	return firstOnly(func(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return a.completions(cmd, func(_ context.Context, c *client.Client) (names []cobra.Completion) {
			for _, m := range c.Members() {
				names = append(names, cobra.CompletionWithDesc(m.Node, m.Address))
			}
			return names
		})
	})
}

// completions returns what find finds in the cluster, or nothing if the cluster does not answer soon.
func (a *app) completions(
	cmd *cobra.Command, find func(context.Context, *client.Client) []cobra.Completion,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionPatience)
	defer cancel()
	a.timeout = completionPatience
	c, err := a.open(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer c.Close()
	return find(ctx, c), cobra.ShellCompDirectiveNoFileComp
}

// firstOnly completes the first argument, and no other.
func firstOnly(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return complete(cmd, args, begun)
	}
}

func oneOf(choices ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp)
}

// completeCluster completes the name of a cluster from the configuration files.
func (a *app) completeCluster(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	clusters, err := locate.Clusters(a.request())
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return clusters.Names(), cobra.ShellCompDirectiveNoFileComp
}

// completeAccess completes the first argument from the access control list.
func (a *app) completeAccess(find func(*client.Access) []cobra.Completion) cobra.CompletionFunc {
	return firstOnly(func(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return a.completions(cmd, func(ctx context.Context, c *client.Client) []cobra.Completion {
			now, err := c.Access(ctx)
			if err != nil {
				return nil
			}
			return find(now)
		})
	})
}

func passwordIDs(now *client.Access) (ids []cobra.Completion) {
	for _, p := range now.Passwords {
		ids = append(ids, cobra.CompletionWithDesc(p.ID, p.Principal+" "+p.Note))
	}
	return ids
}

// principals returns those that have a rule or a password.
func principals(now *client.Access) (names []cobra.Completion) {
	for _, r := range now.Rules {
		if !strings.HasSuffix(r.Principal, "*") {
			names = append(names, r.Principal)
		}
	}
	for _, p := range now.Passwords {
		names = append(names, p.Principal)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
