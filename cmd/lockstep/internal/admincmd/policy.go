package admincmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

type policyFlags struct {
	hierarchy, queue, deadlocks string
	step                        time.Duration
	seed                        uint64
	reset                       bool
}

func policyCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f policyFlags
	cmd := &cobra.Command{
		Use:   "policy [PATH] [flags]",
		Short: "Show or change how the locks of a namespace are queued and granted",
		Long: `Without flags, shows the rules that apply at PATH, or all rules that were set. With flags,
changes the rules of the namespace at PATH, a first path segment such as /orders. PATH / sets
the rules for all namespaces that have none. You need the admin permission at PATH, see
"lockstep acl". While the access control list is empty, only operators can change rules.

--queue sets the order in which requests are served:
  fifo      in order of arrival
  priority  by "lockstep lock --priority"; requests of low priority may starve
  hybrid    by priority, but each --step of waiting adds one, so that no request starves
  deadline  the request that would give up first is served first; in the last --step before
            it gives up, no later request overtakes it
  random    in random order

With --hierarchy on, the default, a lock covers everything below it: a holder of /orders/eu
excludes others from /orders/eu/42, and the other way round. You can change this only while
nothing in the namespace is locked.

--deadlocks sets how deadlocks are handled:
  detect      reject the youngest request of the cycle (the default)
  wait-die    reject a request that would wait for an older owner
  wound-wait  ask a younger holder to release its lock instead of waiting for it; for locks of
              other clients, this needs the force permission
  ordered     require that locks are taken in the order of their paths
  timeout     do nothing; requests wait until they time out` + cli.StaleHelp,
		Example: `  lockstep policy /builds --queue hybrid --step 30s
  lockstep policy /db --hierarchy off --deadlocks ordered
  lockstep policy /db/users
  lockstep policy /db --reset`,
		Args:              cli.PrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	read := cli.AddReadFlags(conn, cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.queue, "queue", "", "order of requests: fifo, priority, hybrid, deadline or random")
	flags.StringVar(&f.hierarchy, "hierarchy", "", "on: a lock covers the locks below it; off: it does not")
	flags.StringVar(&f.deadlocks, "deadlocks", "", "deadlock handling: detect, wait-die, wound-wait, ordered or timeout")
	flags.DurationVar(&f.step, "step", 0, "waiting time that adds one to the priority (hybrid), "+
		"or in which a request cannot be overtaken (deadline)")
	flags.BoolVar(&f.reset, "reset", false, "remove the rules of PATH and of the locks below it, so that those of / apply")
	flags.Uint64Var(&f.seed, "seed", 0, "with --queue random, the seed of the order")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		rules, err := f.rules()
		if err != nil {
			return err
		}
		path := ""
		if len(args) > 0 {
			path = cli.Prefix(args)
		}
		if len(rules) > 0 && path == "" {
			return cli.Usagef("lockstep policy: PATH is missing: specify a namespace such as /orders, or / for all namespaces without rules")
		}
		show := func(ctx context.Context, c *client.Client) (err error) {
			var l render.Rules
			l.Rules, err = multiread.Collect(c.ListRules(ctx, path, read.Options()...), &l.Read)
			if err != nil {
				return err
			}
			return render.WriteRules(out.Stdout, *read.Format, l)
		}
		if len(rules) == 0 {
			return conn.Do(cmd.Context(), show)
		}
		return changeEverywhere(cmd.Context(), conn, func(e *everywhere) error {
			if err := setRules(cmd.Context(), e, out, path, rules); err != nil {
				return err
			}
			return show(cmd.Context(), e.client)
		})
	}
	return cmd
}

// setRules begins with the clusters that have the locks, because only they can reject a change of a namespace in use.
func setRules(ctx context.Context, e *everywhere, out cli.Output, path string, rules []admin.Rule) error {
	owners, err := multiread.Owners(ctx, e.client, path)
	if err != nil {
		return err
	}
	for _, ofOwners := range []bool{true, false} {
		e.step(ctx, func(ctx context.Context, _ int, c *client.Cluster) error {
			if slices.ContainsFunc(owners, func(owner *client.Cluster) bool { return owner.Name() == c.Name() }) != ofOwners {
				return nil
			}
			session, err := c.NewSession(ctx, client.WithLabel(cli.Label("policy")))
			if err != nil {
				return err
			}
			defer cli.EndSession(out, session)
			return admin.InSession(session).SetRules(ctx, path, rules...)
		})
		if err := errors.Join(e.errs...); err != nil && ofOwners && len(owners) == 1 {
			return err
		}
	}
	return e.err()
}

// rules returns the rules that the flags set.
func (f *policyFlags) rules() (rules []admin.Rule, err error) {
	switch f.hierarchy {
	case "":
	case "on", "off":
		rules = append(rules, admin.RuleHierarchy(f.hierarchy == "on"))
	default:
		return nil, cli.Usagef("lockstep policy: --hierarchy %s: want on or off", f.hierarchy)
	}
	if f.queue != "" {
		policy, err := client.ParsePolicy(f.queue)
		if err != nil {
			return nil, cli.Usagef("lockstep policy: --queue: %w", err)
		}
		rules = append(rules, admin.RulePolicy(policy))
	}
	if f.deadlocks != "" {
		scheme, err := client.ParseDeadlocks(f.deadlocks)
		if err != nil {
			return nil, cli.Usagef("lockstep policy: --deadlocks: %w", err)
		}
		rules = append(rules, admin.RuleDeadlocks(scheme))
	}
	if f.step != 0 {
		rules = append(rules, admin.RuleStep(f.step))
	}
	if f.seed != 0 {
		rules = append(rules, admin.RuleSeed(f.seed))
	}
	if f.reset {
		if len(rules) > 0 {
			return nil, cli.Usagef("lockstep policy: --reset removes all rules: set others afterwards")
		}
		rules = append(rules, admin.RuleNone())
	}
	return rules, nil
}
