package admincmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/internal/validate"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

func addMemberCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NODE ADDRESS",
		Short: "Add a node to the cluster",
		Long: `Add a node and wait for it to join. Start the node with an empty data directory, the cluster
name, and no member list. It becomes a voter once it has caught up with the leader.`,
		Example: `  lockstep members add n4 10.0.0.4:7411
  lockstepd serve --config n4.yaml      # run on n4`,
		Args: cli.ExactArgs("NODE", "ADDRESS"),
	}
	noWait := addNoWaitFlag(cmd)
	replica := cmd.Flags().Bool("replica", false, "add a non-voting replica, which serves watches and stale reads")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		node, address := args[0], args[1]
		if err := errors.Join(validate.NodeID(node), validate.Address(address)); err != nil {
			return cli.Usagef("lockstep members add: %w", err)
		}
		goal, add := memberConditionVoter, (*admin.Client).AddMember
		vote := "and will become a voter once it has caught up"
		if *replica {
			vote = "as a non-voting replica"
			goal, add = memberConditionReplica, (*admin.Client).AddReplica
		}
		change := func(ctx context.Context, c *client.Client) ([]admin.MemberInfo, string, error) {
			members, err := add(admin.New(c), ctx, node, address)
			return members, node + " is now a member of cluster " + c.Home().Name() +
				", " + vote + ". " + nodeStartInstructions(c, node, address), err
		}
		return changeMemberAndWait(cmd.Context(), conn, out, node, goal, *noWait, change)
	}
	return cmd
}

func nodeStartInstructions(c *client.Client, node, address string) string {
	return fmt.Sprintf(`If it is not running, start it on an empty data directory, without --members:
  lockstepd serve --node %[1]s --cluster %[2]s --listen %[3]s --data DIR \
    --tls-ca ca.pem --tls-certificate node.pem --tls-key node-key.pem --operators NAMES
If you installed a package, set these options in /etc/lockstep/node.yaml and run "systemctl start lockstepd".
To issue its certificate, see "lockstepd certs node --help".`,
		prose.SafeShellArg(node, "NODE"), prose.SafeShellArg(c.Home().Name(), "CLUSTER"), prose.SafeShellArg(address, "ADDRESS"))
}

func promoteMemberCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "promote NODE",
		Short:             "Promote a replica to a voter",
		Long:              `Wait for a replica to catch up with the leader, and promote it to a voter.`,
		Example:           `  lockstep members promote n4`,
		Args:              cli.ExactArgs("NODE"),
		ValidArgsFunction: completeMemberName(conn),
	}
	noWait := addNoWaitFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		change := func(ctx context.Context, c *client.Client) ([]admin.MemberInfo, string, error) {
			members, err := admin.New(c).PromoteMember(ctx, args[0])
			return members, args[0] + " will become a voter once it has caught up.", err
		}
		return changeMemberAndWait(cmd.Context(), conn, out, args[0], memberConditionVoter, *noWait, change)
	}
	return cmd
}

func demoteMemberCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return newMemberChangeCommand(conn, out, &cobra.Command{
		Use:   "demote NODE",
		Short: "Demote a voter to a replica",
		Long: `Demote a voter to a non-voting replica. If the node is the leader, it transfers leadership
first. The change is rejected if the cluster would lose quorum.`,
		Example: `  lockstep members demote n4`,
	}, (*admin.Client).DemoteMember, "%s is now a non-voting replica in cluster %s.\n")
}

func removeMemberCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return newMemberChangeCommand(conn, out, &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster",
		Long: `Remove a node. If it is the leader, it transfers leadership first. The change is rejected if the
cluster would lose quorum.

Clients continue to trust the removed node's certificate, so destroy its key. If the key has
leaked, rotate the CA (see "lockstepd certs ca --help").`,
		Example: `  lockstep members remove n4`,
	}, (*admin.Client).RemoveMember, "%s is no longer a member of cluster %s. Stop it if it is still running.\n")
}

// newMemberChangeCommand sets up cmd to apply change to a single member. done is the format string for the
// success message, and receives the node and cluster names.
func newMemberChangeCommand(
	conn *cli.Connector, out cli.Output, cmd *cobra.Command,
	change func(*admin.Client, context.Context, string) ([]admin.MemberInfo, error), done string,
) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cli.ExactArgs("NODE"), completeMemberName(conn)
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, args []string) error {
		members, err := admin.New(c).ListMembers(ctx)
		if err != nil {
			return annotateMembershipError(err)
		}
		if _, found := findMember(members, args[0]); !found { // probably a typo
			return &client.Error{
				Op: cmd.Name() + " member " + args[0], Err: client.ErrInvalid, Reason: client.ReasonMembership,
				Detail: "no such member: " + args[0] + "; to see the members, run `lockstep members`",
			}
		}
		members, err = change(admin.New(c), ctx, args[0])
		if err != nil {
			return annotateMembershipError(err)
		}
		err = render.Fprintf(out.Stdout, done, args[0], c.Home().Name())
		if err != nil {
			return err
		}
		adviseRoutesSync(out, c, toClientMembers(members))
		return warnIfEvenVoterCount(out, members)
	})
	return cmd
}

func replaceMemberCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace NODE [NEW ADDRESS]",
		Short: "Replace a failed disk or node",
		Long: `To replace a failed disk, specify only NODE. This allows the node to rejoin the cluster with an
empty data directory. After the node rejoins, its old data directory can no longer be used.

To replace the node itself, also specify the new node's name and address. The old node is removed
only after the new node has caught up, so fault tolerance is not reduced. Omit the address if the
new node is already a replica.`,
		Example: `  lockstep members replace n3                       # rejoin with a new disk
  lockstep members replace n3 n6 10.0.0.6:7411      # replace n3 with n6`,
		Args:              cli.MinArgs(1, "NODE", "NEW", "ADDRESS"),
		ValidArgsFunction: completeMemberName(conn),
	}
	noWait := addNoWaitFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			change := func(ctx context.Context, c *client.Client) ([]admin.MemberInfo, string, error) {
				members, err := admin.New(c).ReplaceMember(ctx, args[0])
				return members, args[0] + " can now rejoin with a new disk. If it is not running, start it with an empty data directory and " +
					"its existing configuration.", err
			}
			return changeMemberAndWait(cmd.Context(), conn, out, args[0], memberConditionRejoined, *noWait, change)
		}
		old, node, address := args[0], args[1], cli.OptionalArg(args, 2)
		if len(args) == 3 {
			if err := errors.Join(validate.NodeID(node), validate.Address(address)); err != nil {
				return cli.Usagef("lockstep members replace: %w", err)
			}
		}
		change := func(ctx context.Context, c *client.Client) ([]admin.MemberInfo, string, error) {
			members, err := admin.New(c).ReplaceMemberWithNode(ctx, old, node, address)
			next := fmt.Sprintf("%s will replace %s once it has caught up.", node, old)
			if m, _ := findMember(members, node); !m.Connected {
				next += " " + nodeStartInstructions(c, node, m.Address)
			}
			return members, next, err
		}
		return changeMemberAndWait(cmd.Context(), conn, out, node, memberConditionVoter, *noWait, change)
	}
	return cmd
}

func setMemberAddressCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	force := false
	cmd := &cobra.Command{
		Use:   "set-address NODE ADDRESS",
		Short: "Change a node's address",
		Long: `Change a node's address. Run this command first, then stop the node, move its data directory and
certificates, and restart it with the new "listen" and "advertise" settings.

Move one node at a time. Never start a copy of a data directory while the original is in use.`,
		Example:           `  lockstep members set-address n3 10.0.0.9:7411`,
		Args:              cli.ExactArgs("NODE", "ADDRESS"),
		ValidArgsFunction: completeMemberName(conn),
		RunE: func(cmd *cobra.Command, args []string) error {
			node, address := args[0], args[1]
			if err := validate.Address(address); err != nil {
				return cli.Usagef("lockstep members set-address: %w", err)
			}
			return conn.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				set := admin.New(c).SetMemberAddress
				if force {
					set = admin.New(c).ForceMemberAddress
				}
				members, err := set(ctx, node, address)
				if err != nil {
					return annotateMembershipError(err)
				}
				defer adviseRoutesSync(out, c, toClientMembers(members))
				return render.Fprintf(out.Stdout,
					`Cluster %s now expects %s at %s. Set "advertise" to this address and start the node with its existing data directory.
Also update the endpoints in your client configuration. Running clients discover the new address automatically.
`, c.Home().Name(), node, address)
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "change the address even if too few other voters are reachable")
	return cmd
}

func transferLeadershipCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return &cobra.Command{
		Use:   "transfer [NODE]",
		Short: "Transfer leadership to another node",
		Long: `Transfer leadership to NODE, or to the most up-to-date voting follower. Locks, waiters
and sessions are not affected.`,
		Example: `  lockstep members transfer       # before taking the leader down
  lockstep members transfer n2`,
		Args:              cli.MinArgs(0, "NODE"),
		ValidArgsFunction: completeMemberName(conn),
		RunE: conn.WrapRunE(func(ctx context.Context, c *client.Client, args []string) error {
			members, err := admin.New(c).TransferLeadership(ctx, cli.OptionalArg(args, 0))
			if err != nil {
				return annotateMembershipError(err)
			}
			for _, m := range members {
				if m.Leader {
					err = render.Fprintf(out.Stdout, "%s is now the leader of cluster %s.\n", m.Node, c.Home().Name())
				}
			}
			return err
		}),
	}
}
