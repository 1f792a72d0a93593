package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/internal/render"
	"lockstep/internal/clientext"
)

// ReadFlags holds the flags shared by read-only commands.
type ReadFlags struct {
	Format       *render.Format
	maxStaleness time.Duration
	cmd          *cobra.Command
}

// AddReadFlags adds --output and --stale to cmd. It sets cmd.PreRun, which configures conn for the chosen kind of read.
func AddReadFlags(conn *Connector, cmd *cobra.Command) *ReadFlags {
	r := &ReadFlags{Format: render.AddOutputFlag(cmd), cmd: cmd}
	cmd.Flags().DurationVar(&r.maxStaleness, "stale", 0,
		"maximum staleness of reads; allows any node to respond, even without a quorum (-1s for any age)")
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		conn.UseAnyNode = cmd.Flags().Changed("stale")
		conn.canSuggestStaleRead = !conn.UseAnyNode
	}
	return r
}

// Options converts the flags to read options.
func (r *ReadFlags) Options() []client.ReadOption {
	if !r.cmd.Flags().Changed("stale") {
		return nil
	}
	return []client.ReadOption{client.ReadStale(max(r.maxStaleness, client.AnyAge))} // any negative duration means no age limit
}

// PagedOptions returns the context and read options for a paginated query. The timeout applies to each page,
// because rate limits on non-operators can make the whole query take much longer.
func (r *ReadFlags) PagedOptions(timeout time.Duration) (context.Context, []client.ReadOption) {
	return r.cmd.Context(), append(r.Options(), clientext.ReadPageTimeout(timeout))
}
