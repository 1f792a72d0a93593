package admincmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
)

func completeMemberName(conn *cli.Connector) cobra.CompletionFunc {
	return cli.CompleteFirstArgOnly(func(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return cli.CompleteFromCluster(conn, cmd, func(_ context.Context, c *client.Client) (names []cobra.Completion) {
			for _, m := range c.Home().Members() {
				names = append(names, cobra.CompletionWithDesc(m.Node, m.Address))
			}
			return names
		})
	})
}

func completeFromACL(conn *cli.Connector, find func(*admin.Access) []cobra.Completion) cobra.CompletionFunc {
	return cli.CompleteFirstArgOnly(func(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return cli.CompleteFromCluster(conn, cmd, func(ctx context.Context, c *client.Client) []cobra.Completion {
			current, err := admin.New(c).Access(ctx)
			if err != nil {
				return nil
			}
			return find(current)
		})
	})
}

func passwordIDCompletions(current *admin.Access) (ids []cobra.Completion) {
	for _, p := range current.Passwords {
		ids = append(ids, cobra.CompletionWithDesc(p.ID, p.Principal+" "+p.Note))
	}
	return ids
}

// principalCompletions returns the principals that have a rule or a password.
func principalCompletions(current *admin.Access) (names []cobra.Completion) {
	for _, r := range current.Rules {
		if !strings.HasSuffix(r.Principal, "*") {
			names = append(names, r.Principal)
		}
	}
	for _, p := range current.Passwords {
		names = append(names, p.Principal)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
