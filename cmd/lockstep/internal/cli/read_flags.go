package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/internal/render"
)

// StaleHelp ends the help of commands that have --stale.
const StaleHelp = `

The answer is up to date unless --stale allows an older one. Any node can give a stale answer,
even without a quorum. With --endpoints, the given nodes are preferred, such as a nearby
replica.`

// ReadFlags holds the flags that all listings share.
type ReadFlags struct {
	Format *render.Format
	stale  time.Duration
	cmd    *cobra.Command
}

// AddReadFlags adds --output and --stale to cmd. It sets cmd.PreRun, which configures conn for the chosen kind of read.
func AddReadFlags(conn *Connector, cmd *cobra.Command) *ReadFlags {
	r := &ReadFlags{Format: render.OutputFlag(cmd), cmd: cmd}
	cmd.Flags().DurationVar(&r.stale, "stale", 0,
		"accept an answer that is at most this old, from any node; -1s: of any age (default: up to date)")
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		conn.AnyNode = cmd.Flags().Changed("stale")
		conn.upToDate = !conn.AnyNode
	}
	return r
}

// Options returns the read options that the flags select.
func (r *ReadFlags) Options() []client.ReadOption {
	if !r.cmd.Flags().Changed("stale") {
		return nil
	}
	return []client.ReadOption{client.ReadStale(max(r.stale, client.AnyAge))} // every negative time means any age
}

// Paged returns the context and the options for a long listing. The timeout applies to each page and not to the whole
// listing, because nodes throttle clients that are not operators.
func (r *ReadFlags) Paged(timeout time.Duration) (context.Context, []client.ReadOption) {
	return r.cmd.Context(), append(r.Options(), client.ReadPageTimeout(timeout))
}
