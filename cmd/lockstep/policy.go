package main

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/internal/render"
)

type policyFlags struct {
	hierarchy, queue, deadlocks string
	step                        time.Duration
	seed                        uint64
	reset                       bool
}

func (a *app) policyCommand() *cobra.Command {
	var f policyFlags
	cmd := &cobra.Command{
		Use:   "policy [PATH] [flags]",
		Short: "Show or change how the locks of a namespace are queued and granted",
		Long: `Without flags, shows the rules that apply at PATH, or all rules that were set. With flags,
changes the rules of the namespace at PATH, a first path segment such as /orders. PATH / sets
the rules for all namespaces that have none. You need the right admin at PATH, see "lockstep acl".
While nobody has any right, only operators can change rules.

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
  detect      refuse the youngest request of the cycle (the default)
  wait-die    refuse a request that would wait for an older owner
  wound-wait  ask a younger holder to release its lock instead of waiting for it; for locks of
              other clients, this needs the right force
  ordered     require that locks are taken in the order of their paths
  timeout     do nothing; requests wait until they time out` + staleHelp,
		Example: `  lockstep policy /builds --queue hybrid --step 30s
  lockstep policy /db --hierarchy off --deadlocks ordered
  lockstep policy /db/users
  lockstep policy /db --reset`,
		Args:              atMostPrefix,
		ValidArgsFunction: a.completePath,
	}
	read := a.readable(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.queue, "queue", "", "order of requests: fifo, priority, hybrid, deadline or random")
	flags.StringVar(&f.hierarchy, "hierarchy", "", "on: a lock covers the locks below it; off: it does not")
	flags.StringVar(&f.deadlocks, "deadlocks", "", "deadlock handling: detect, wait-die, wound-wait, ordered or timeout")
	flags.DurationVar(&f.step, "step", 0, "waiting time that adds one to the priority (hybrid), or in which nobody overtakes (deadline)")
	flags.BoolVar(&f.reset, "reset", false, "remove the rules of PATH and of the locks below it, so that those of / apply")
	flags.Uint64Var(&f.seed, "seed", 0, "with --queue random, the seed of the order")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		rules, err := f.rules()
		if err != nil {
			return err
		}
		path := ""
		if len(args) > 0 {
			path = prefixOf(args)
		}
		if len(rules) > 0 && path == "" {
			return usage("lockstep policy: PATH is missing: name a namespace such as /orders, or / for all namespaces without rules")
		}
		return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			if len(rules) > 0 {
				session, err := c.NewSession(ctx, client.WithLabel(label("policy")))
				if err != nil {
					return err
				}
				defer a.end(session)
				if err := session.Admin().SetRules(ctx, path, rules...); err != nil {
					return err
				}
			}
			var l render.Rules
			l.Rules, err = collect(c.ListRules(ctx, path, read.options()...), &l.Read)
			if err != nil {
				return err
			}
			return render.WriteRules(a.stdout, *read.format, l)
		})
	}
	return cmd
}

// rules returns the rules that the flags set.
func (f *policyFlags) rules() (rules []client.Rule, err error) {
	switch f.hierarchy {
	case "":
	case "on", "off":
		rules = append(rules, client.RuleHierarchy(f.hierarchy == "on"))
	default:
		return nil, usage("lockstep policy: --hierarchy %s: want on or off", f.hierarchy)
	}
	if f.queue != "" {
		policy, err := client.ParsePolicy(f.queue)
		if err != nil {
			return nil, usage("lockstep policy: --queue: %w", err)
		}
		rules = append(rules, client.RulePolicy(policy))
	}
	if f.deadlocks != "" {
		scheme, err := client.ParseDeadlocks(f.deadlocks)
		if err != nil {
			return nil, usage("lockstep policy: --deadlocks: %w", err)
		}
		rules = append(rules, client.RuleDeadlocks(scheme))
	}
	if f.step != 0 {
		rules = append(rules, client.RuleStep(f.step))
	}
	if f.seed != 0 {
		rules = append(rules, client.RuleSeed(f.seed))
	}
	if f.reset {
		if len(rules) > 0 {
			return nil, usage("lockstep policy: --reset removes all rules: set others afterwards")
		}
		rules = append(rules, client.RuleNone())
	}
	return rules, nil
}

func (a *app) deadlocksCommand() *cobra.Command {
	var dot bool
	cmd := &cobra.Command{
		Use:   "deadlocks",
		Short: "Show recent deadlocks and which request was refused to end each",
		Long: `Shows the most recent deadlocks in namespaces that detect them, which is the default (see
"lockstep policy"). Each owner waited for the next one, and the last for the first. The request
of the first owner was refused, so that the others could continue.` + staleHelp,
		Example: `  lockstep deadlocks
  lockstep deadlocks --dot | dot -Tsvg > deadlocks.svg`,
		Args: exactly(),
	}
	read := a.readable(cmd)
	cmd.Flags().BoolVar(&dot, "dot", false, "print a graph in Graphviz's DOT language")
	cmd.RunE = a.connected(func(ctx context.Context, c *client.Client, _ []string) error {
		var l render.Deadlocks
		var err error
		l.Deadlocks, err = collect(c.ListDeadlocks(ctx, read.options()...), &l.Read)
		if err == nil && len(l.Deadlocks) == 0 {
			err = mayRead(ctx, c, read)
		}
		if err != nil {
			return err
		}
		l.Clients = whoWaited(ctx, c, l, read.options())
		if dot {
			return render.DeadlocksDOT(a.stdout, l)
		}
		return render.WriteDeadlocks(a.stdout, *read.format, l)
	})
	return cmd
}

// whoWaited returns the labels of the sessions in deadlocks. Many have ended since, and only the audit log knows them.
func whoWaited(ctx context.Context, c *client.Client, l render.Deadlocks, options []client.ReadOption) map[client.SessionID]string {
	clients := map[client.SessionID]string{}
	if len(l.Deadlocks) == 0 {
		return clients
	}
	for _, d := range l.Deadlocks {
		for _, link := range d.Links {
			clients[link.Session] = ""
		}
	}
	note := func(session client.SessionID, label string) {
		if known, asked := clients[session]; asked && known == "" {
			clients[session] = label
		}
	}
	open, _ := c.FindSessions(ctx, slices.Collect(maps.Keys(clients)), options...) // the audit log may still know them
	for i := range open {
		note(open[i].Session, render.Client(&open[i]))
	}
	ctx, cancel := context.WithTimeout(ctx, historyPatience)
	defer cancel()
	ended, _ := c.Admin().History(ctx, client.HistoryQuery{ // without an answer, their numbers have to do
		Prefix: "/", Actions: []string{"session-ended", "session-expired"}, Since: l.Read.At(l.Deadlocks[0].Time), Wait: awaitNode,
	})
	if ended != nil {
		for _, r := range ended.Records {
			note(r.Session, r.Client)
		}
	}
	return clients
}
