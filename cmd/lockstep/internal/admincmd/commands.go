package admincmd

import (
	"github.com/spf13/cobra"

	"lockstep/cmd/lockstep/internal/cli"
)

// Commands returns the cluster administration commands.
func Commands(conn *cli.Connector, out cli.Output) []*cobra.Command {
	return []*cobra.Command{
		initCommand(conn, out),
		statusCommand(conn, out),
		conn.MarkSingleClusterCommand(membersCommand(conn, out)),
		policyCommand(conn, out),
		aclCommand(conn, out),
		passwordsCommand(conn, out),
		routesCommand(conn, out),
		conn.MarkSingleClusterCommand(backupCommand(conn, out)),
		conn.MarkSingleClusterCommand(reportCommand(conn, out)),
		benchCommand(conn, out),
	}
}
