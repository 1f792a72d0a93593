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
		conn.MarkSingleCluster(membersCommand(conn, out)),
		policyCommand(conn, out),
		aclCommand(conn, out),
		passwordsCommand(conn, out),
		routesCommand(conn, out),
		conn.MarkSingleCluster(backupCommand(conn, out)),
		conn.MarkSingleCluster(reportCommand(conn, out)),
		benchCommand(conn, out),
	}
}
