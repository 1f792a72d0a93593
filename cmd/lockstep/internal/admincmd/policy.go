package admincmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

type policyFlags struct {
	hierarchyMode, queuePolicy, deadlockScheme string
	agingStep                                  time.Duration
	seed                                       uint64
	resetToDefault                             bool
}

func policyCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f policyFlags
	cmd := &cobra.Command{
		Use:   "policy [PATH] [flags]",
		Short: "Show or change namespace policies",
		Long: `Show or change the queueing, hierarchy and deadlock settings for a namespace. A namespace is the
first segment of a path, such as /orders. Use / to set the default policy.

Changing a policy requires the admin permission on PATH.`,
		Annotations: cmdline.FooterAnnotation(`Queue Policies:
  fifo         in order of arrival
  priority     highest priority first; low-priority requests can starve
  hybrid       like priority, but a request's priority increases by one every --step
  deadline     earliest deadline first; a request cannot be overtaken in its last --step
  random       in random order

Deadlock Handling:
  detect       reject the youngest request in the cycle (default)
  wait-die     reject a request that would wait for an older owner
  wound-wait   revoke a younger holder's lock (requires the force permission across principals)
  ordered      require locks to be acquired in path order
  timeout      let requests wait until they time out`),
		Example: `  lockstep policy /builds --queue hybrid --step 30s
  lockstep policy /db --hierarchy off --deadlocks ordered
  lockstep policy /db/users
  lockstep policy /db --reset`,
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	read := cli.AddReadFlags(conn, cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.queuePolicy, "queue", "", "queue policy: fifo, priority, hybrid, deadline or random")
	flags.StringVar(&f.hierarchyMode, "hierarchy", "",
		"whether locks cover their child paths: on (default) or off; the namespace must be idle")
	flags.StringVar(&f.deadlockScheme, "deadlocks", "", "deadlock handling: detect, wait-die, wound-wait, ordered or timeout")
	flags.DurationVar(&f.agingStep, "step", 0, "interval used by the hybrid and deadline policies")
	flags.BoolVar(&f.resetToDefault, "reset", false, "reset PATH and all locks under it to the default policy")
	flags.Uint64Var(&f.seed, "seed", 0, "random seed to use with --queue random")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		rules, err := f.toPolicyRules()
		if err != nil {
			return err
		}
		path := ""
		if len(args) > 0 {
			path = cli.PrefixFromArgs(args)
		}
		if len(rules) > 0 && path == "" {
			return cli.Usagef("lockstep policy: PATH is missing: specify a namespace such as /orders, or / for the default policy")
		}
		show := func(ctx context.Context, c *client.Client) (err error) {
			var l render.PolicyList
			l.Rules, err = multiread.CollectWithReadInfo(admin.New(c).ListRules(ctx, path, read.Options()...), &l.ReadInfo)
			if err != nil {
				return err
			}
			return render.WritePolicies(out.Stdout, *read.Format, l)
		}
		if len(rules) == 0 {
			return conn.WithClient(cmd.Context(), show)
		}
		return changeAllClusters(cmd.Context(), conn, func(e *clusterFanout) error {
			if err := setPolicyOnAllClusters(cmd.Context(), e, out, path, rules); err != nil {
				return err
			}
			return show(cmd.Context(), e.client)
		})
	}
	return cmd
}

// setPolicyOnAllClusters updates the policy on every cluster. It starts with the clusters that own the namespace,
// because only they can reject the change if the namespace is in use.
func setPolicyOnAllClusters(ctx context.Context, e *clusterFanout, out cli.Output, path string, rules []admin.Rule) error {
	owners, err := multiread.OwningClusters(ctx, e.client, path)
	if err != nil {
		return err
	}
	for _, ownersPass := range []bool{true, false} {
		e.forEachHealthy(ctx, func(ctx context.Context, _ int, c *client.Cluster) error {
			if slices.ContainsFunc(owners, func(owner *client.Cluster) bool { return owner.Name() == c.Name() }) != ownersPass {
				return nil
			}
			session, err := c.NewSession(ctx, client.WithLabel(cli.ProcessLabel("policy")))
			if err != nil {
				return err
			}
			defer cli.EndSession(out, session)
			return admin.InSession(session).SetRules(ctx, path, rules...)
		})
		if err := errors.Join(e.errs...); err != nil && ownersPass && len(owners) == 1 {
			return err
		}
	}
	return e.failureSummary()
}

func (f *policyFlags) toPolicyRules() (rules []admin.Rule, err error) {
	switch f.hierarchyMode {
	case "":
	case "on", "off":
		rules = append(rules, admin.RuleHierarchy(f.hierarchyMode == "on"))
	default:
		return nil, cli.Usagef("lockstep policy: invalid --hierarchy %s: must be on or off", f.hierarchyMode)
	}
	if f.queuePolicy != "" {
		policy, err := admin.ParsePolicy(f.queuePolicy)
		if err != nil {
			return nil, cli.Usagef("lockstep policy: --queue: %w", err)
		}
		rules = append(rules, admin.RulePolicy(policy))
	}
	if f.deadlockScheme != "" {
		scheme, err := admin.ParseDeadlockScheme(f.deadlockScheme)
		if err != nil {
			return nil, cli.Usagef("lockstep policy: --deadlocks: %w", err)
		}
		rules = append(rules, admin.RuleDeadlocks(scheme))
	}
	if f.agingStep != 0 {
		rules = append(rules, admin.RuleAgingStep(f.agingStep))
	}
	if f.seed != 0 {
		rules = append(rules, admin.RuleSeed(f.seed))
	}
	if f.resetToDefault {
		if len(rules) > 0 {
			return nil, cli.Usagef("lockstep policy: --reset cannot be combined with other policy flags")
		}
		rules = append(rules, admin.RuleRemoveAll())
	}
	return rules, nil
}
