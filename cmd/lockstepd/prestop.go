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
	prestopRequestTimeout = 5 * time.Second
	// prestopUnreadyTimeout is how long the node must be leaderless before prestop stops waiting. It is much
	// longer than an election.
	prestopUnreadyTimeout = 10 * time.Second
	// prestopDeregisterDelay gives load balancers time to deregister the node. It also lets nodes that are
	// stopping together finish their checks.
	prestopDeregisterDelay = 5 * time.Second
)

// prestopCommand returns `lockstepd prestop`. It does not read the configuration file, which may
// already have been updated for the next version.
func prestopCommand(stdout io.Writer) *cobra.Command {
	nodeCfg := nodeconfig.New()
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
	cmd.Flags().AddFlag(nodeCfg.Flags.Lookup("admin-listen"))
	cmd.Flag("admin-listen").Usage = "`address` of the node's admin HTTP server"
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		reason, err := waitUntilSafeToStop(*timeout, func(path string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), prestopRequestTimeout)
			defer cancel()
			_, err := queryAdminEndpoint(ctx, nodeCfg.Admin, path)
			return err
		})
		if err != nil {
			return err
		}
		fmt.Fprintln(stdout, reason)
		time.Sleep(prestopDeregisterDelay)
		return nil
	}
	return cmd
}

// waitUntilSafeToStop returns the reason that the node can stop. On timeout, it returns the last error.
// query sends a request to the admin HTTP server.
func waitUntilSafeToStop(timeout time.Duration, query func(path string) error) (reason string, err error) {
	startedAt := time.Now()
	for lastUseful := startedAt; ; time.Sleep(time.Second) {
		rejection := query("/may-stop")
		switch {
		case rejection == nil:
			return "the cluster can maintain quorum without this node", nil
		case errors.Is(rejection, nodes.ErrTooFewVoters):
			return nodes.ErrTooFewVoters.Error(), nil
		case time.Since(startedAt) >= timeout:
			return "", rejection
		case errors.Is(rejection, nodes.ErrNeededForQuorum), query("/readyz") == nil: // an unready node may still vote
			lastUseful = time.Now()
		case time.Since(lastUseful) >= prestopUnreadyTimeout:
			return "this node is not serving clients", nil
		}
	}
}
