//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes"
)

const (
	// prestopAttempt is the timeout for each request to the node.
	prestopAttempt = 5 * time.Second
	// prestopUnready is how long the node must be leaderless before prestop stops waiting. It is much
	// longer than an election.
	prestopUnready = 10 * time.Second
	// prestopLinger gives load balancers time to deregister the node. It also lets nodes that are
	// stopping together finish their checks.
	prestopLinger = 5 * time.Second
)

// prestopCommand returns `lockstepd prestop`. It does not read the configuration file, which may
// already have been updated for the next version.
func prestopCommand(stdout io.Writer) *cobra.Command {
	loaded := nodeconfig.New()
	cmd := &cobra.Command{
		Use:   "prestop",
		Short: "Wait until the local node can stop without breaking quorum",
		Long: `Wait until "lockstepd health --may-stop" would succeed, then wait 5 more seconds for load balancers
to deregister the node. Use this command as a Kubernetes preStop hook.

The quorum check is skipped if the node has had no leader for 10 seconds or the cluster has fewer
than three voters. Exits with 1 if --timeout expires.`,
		Example: `  lockstepd prestop --admin-listen :7421 --timeout 1h`,
		Args:    noArgs,
	}
	timeout := cmd.Flags().Duration("timeout", time.Hour, "how long to wait for the other nodes")
	cmd.Flags().AddFlag(loaded.Flags.Lookup("admin-listen"))
	cmd.Flag("admin-listen").Usage = "`address` of the node's admin HTTP server"
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		why, err := awaitStop(*timeout, func(path string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), prestopAttempt)
			defer cancel()
			_, err := askAdmin(ctx, loaded.Admin, path)
			return err
		})
		if err != nil {
			return err
		}
		fmt.Fprintln(stdout, why)
		time.Sleep(prestopLinger)
		return nil
	}
	return cmd
}

// awaitStop waits until the node can stop and returns the reason. On timeout, it returns the last
// error. ask sends a request to the admin HTTP server.
func awaitStop(timeout time.Duration, ask func(path string) error) (why string, err error) {
	began := time.Now()
	for lastUseful := began; ; time.Sleep(time.Second) {
		rejection := ask("/may-stop")
		switch {
		case rejection == nil:
			return "the cluster can maintain quorum without this node", nil
		case errors.Is(rejection, nodes.ErrTooFewVoters):
			return nodes.ErrTooFewVoters.Error(), nil
		case time.Since(began) >= timeout:
			return "", rejection
		case errors.Is(rejection, nodes.ErrNeededForQuorum), ask("/readyz") == nil: // an unready node may still vote
			lastUseful = time.Now()
		case time.Since(lastUseful) >= prestopUnready:
			return "this node is not serving clients", nil
		}
	}
}
