package inspectcmd

import (
	"github.com/spf13/cobra"

	"lockstep/cmd/lockstep/internal/cli"
)

// Commands returns the inspection commands.
func Commands(conn *cli.Connector, out cli.Output) []*cobra.Command {
	return []*cobra.Command{
		locksCommand(conn, out),
		waitersCommand(conn, out),
		sessionsCommand(conn, out),
		jobRunsCommand(conn, out),
		rateLimiterCommand(conn, out),
		explainCommand(conn, out),
		demoCommand(conn, out),
		deadlocksCommand(conn, out),
		historyCommand(conn, out),
		watchCommand(conn, out),
		topCommand(conn, out),
		uiCommand(conn, out),
	}
}
