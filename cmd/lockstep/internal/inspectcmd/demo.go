package inspectcmd

import (
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/demo"
)

const demoHints = `  lockstep ui                                      # open the web UI
  lockstep top ` + demo.RootPath + `                          # watch from the terminal
  lockstep explain ` + demo.DeployLockPath + `    # see why deployments are blocked
  lockstep release ` + demo.SchemaLockPath + ` --force    # stop the stuck migration`

func demoCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return &cobra.Command{
		Use:   "demo",
		Short: "Run a demo workload",
		Long: `Simulate an online shop until you press Ctrl-C. The workload includes shared locks, a semaphore,
a stuck migration, occasional deadlocks and a client crash.

Requires the acquire permission on /demo-shop.`,
		Example: "  lockstep demo &\n" + demoHints,
		Args:    cli.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := conn.Open(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			d := demo.Demo{Client: c, OpenExtraClient: conn.Open, Notef: out.Notef}
			err = d.Run(cmd.Context(), func() {
				hints := strings.ReplaceAll(demoHints, "  lockstep ", "  "+os.Args[0]+" ") // the binary may not be in the PATH
				_ = render.Fprintf(out.Stdout, "The demo runs until you press Ctrl-C. In another terminal, try:\n\n%s\n\n", render.EscapedLines(hints))
			})
			if errors.As(err, new(cli.SignalError)) {
				return nil // Ctrl-C is the normal way to stop the demo
			}
			return err
		},
	}
}
