//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes"
)

const (
	// prestopAttempt bounds one request to the node.
	prestopAttempt = 5 * time.Second
	// prestopUnready is how long a node must be without a leader before it counts as useless. An election takes much less.
	prestopUnready = 10 * time.Second
	// prestopLinger lets load balancers take the node out. Nodes that are stopped together also all get their responses in that time.
	prestopLinger = 5 * time.Second
)

// prestopCommand returns `lockstepd prestop`. It reads no configuration file, because that may already be the next version's.
func prestopCommand(stdout io.Writer) *cobra.Command {
	loaded := nodeconfig.New()
	cmd := &cobra.Command{
		Use:   "prestop",
		Short: "Wait while the quorum needs the node on this machine",
		Long: `A preStop hook for Kubernetes. It waits until "lockstepd health --may-stop" would succeed, and then
for 5 more seconds, in which load balancers take the node out.

It does not wait for the quorum if that would be useless: if the node has had no leader for
10 seconds, or if the cluster has fewer than three voters. It exits with 1 after --timeout.`,
		Example: `  lockstepd prestop --admin-listen :7421 --timeout 1h`,
		Args:    noArgs,
	}
	timeout := cmd.Flags().Duration("timeout", time.Hour, "how long to wait for the other nodes")
	cmd.Flags().AddFlag(loaded.Flags.Lookup("admin-listen"))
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

// awaitStop returns why the node may stop, or its last rejection after timeout. ask requests a path of the admin HTTP server.
func awaitStop(timeout time.Duration, ask func(path string) error) (why string, err error) {
	began := time.Now()
	for lastUseful := began; ; time.Sleep(time.Second) {
		rejection := ask("/may-stop")
		switch {
		case rejection == nil:
			return "the cluster keeps its quorum without this node", nil
		case errors.Is(rejection, nodes.ErrFewVoters):
			return nodes.ErrFewVoters.Error(), nil
		case time.Since(began) >= timeout:
			return "", rejection
		case strings.HasSuffix(rejection.Error(), nodes.ErrNeeded.Error()), ask("/readyz") == nil: // an unready node may still vote
			lastUseful = time.Now()
		case time.Since(lastUseful) >= prestopUnready:
			return "this node does not serve", nil
		}
	}
}
