package inspectcmd

import (
	"context"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

func deadlocksCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var dot bool
	cmd := &cobra.Command{
		Use:   "deadlocks",
		Short: "Show recent deadlocks",
		Long: `Show recently detected deadlocks. Each deadlock is listed as a cycle of owners, starting with
the owner whose request was rejected to break the cycle.`,
		Example: `  lockstep deadlocks
  lockstep deadlocks --dot | dot -Tsvg > deadlocks.svg`,
		Args: cli.ExactArgs(),
	}
	read := cli.AddReadFlags(conn, cmd)
	cmd.Flags().BoolVar(&dot, "dot", false, "print a graph in Graphviz DOT format")
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, _ []string) error {
		if dot {
			*read.Format = render.FormatTable // cluster headings start with #, which DOT treats as a comment
		}
		return multiread.PrintPerCluster(ctx, c, out, read, "/", func(c *client.Cluster, out cli.Output, format render.Format) error {
			var l render.DeadlockList
			var err error
			l.Deadlocks, l.ReadInfo, err = admin.New(c).ListDeadlocks(ctx, read.Options()...)
			if err == nil && len(l.Deadlocks) == 0 {
				err = checkReadAccess(ctx, c, read.Options())
			}
			if err != nil {
				return err
			}
			l.ClientLabels = deadlockSessionLabels(l.Deadlocks)
			if dot {
				return render.PrintDeadlocksDOT(out.Stdout, l)
			}
			return render.WriteDeadlocks(out.Stdout, format, l)
		})
	})
	return cmd
}

func deadlockSessionLabels(deadlocks []admin.Deadlock) map[client.SessionID]string {
	clients := map[client.SessionID]string{}
	for _, d := range deadlocks {
		for _, link := range d.Links {
			clients[link.Session] = link.Label
		}
	}
	return clients
}
