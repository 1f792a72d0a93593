package inspectcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/demo"
)

const demoHints = `  lockstep ui                                 # see it in a browser
  lockstep top ` + demo.Root + `                          # or in the terminal
  lockstep explain ` + demo.Deploy + `    # why do the deployments wait?
  lockstep release ` + demo.Schema + ` --force    # ask the migration for its lock`

func demoCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return &cobra.Command{
		Use:   "demo",
		Short: "Run a small demonstration load, so that there is something to see",
		Long: `Plays the clients of an imaginary shop until you press Ctrl-C. They hold a few dozen locks below
/demo, and send a few requests a second. Orders change hands, readers share a catalog, and tests
share three browsers.

Some things go wrong. Deployments wait for one that waits for a migration, which hangs until you
ask for its lock. Two transfers deadlock now and then. A report crashes while it holds a lock.

The demo needs the permission "acquire" at /demo-shop, and frees its locks at the end. Without the
permission "force", the lock of the crashed report stays for up to 20 seconds.`,
		Example: "  lockstep demo &\n" + demoHints,
		Args:    cli.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := conn.Open(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			d := demo.Demo{Client: c, Connect: conn.Open, Notef: out.Notef}
			err = d.Run(cmd.Context(), func() {
				_ = render.Fprintf(out.Stdout, "The demo runs until you press Ctrl-C. In another terminal, try:\n\n%s\n\n", render.Lines(demoHints))
			})
			if errors.As(err, new(cli.SignalError)) {
				return nil // this is how a demo ends
			}
			return err
		},
	}
}
