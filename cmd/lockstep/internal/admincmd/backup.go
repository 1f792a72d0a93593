//go:build unix

package admincmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client/admin"
	"lockstep/cmd/internal/backupfiles"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

func backupCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "backup",
		Aliases:    []string{"snapshot"}, // as in etcdctl
		SuggestFor: []string{"backups", "dump", "snapshots", "export"},
		Short:      "Back up a running cluster",
		Long: `Back up the cluster state, including locks, values, sessions, policies and permissions. The
cluster remains available during the backup.

To inspect or restore a backup, or to back up a stopped node, use "lockstepd backup".`,
		Example: `  lockstep backup save /var/backups/lockstep/`,
		Args:    cmdline.NoSubcommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(saveCommand(conn, out))
	return cmd
}

type saveFlags struct {
	replace bool
	keep    int
}

func saveCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f saveFlags
	cmd := &cobra.Command{
		Use:   "save FILE | DIRECTORY | -",
		Short: "Save a backup to a file",
		Long: `Save and verify a backup of the running cluster. If you specify a directory, the file name is
generated from the cluster name and the current time. Use "-" to write to standard output.

Backups contain all lock values, so store them securely.`,
		Example: `  lockstep backup save /var/backups/lockstep/ --keep 14     # from cron
  lockstep backup save before-upgrade.backup
  lockstep backup save - | ssh backup1 'cat > orders.backup'`,
		Args: cli.ExactArgs("FILE"),
	}
	format := render.OutputFlag(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&f.replace, "replace", false, "overwrite FILE if it exists")
	flags.IntVar(&f.keep, "keep", 0, "number of backups of this cluster to keep in DIRECTORY (default: all)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		to := args[0]
		info, err := os.Stat(to)
		directory := err == nil && info.IsDir()
		switch {
		case cmd.Flags().Changed("keep") && (f.keep < 1 || !directory):
			return cli.Usagef("lockstep backup save: --keep requires a positive number and an existing DIRECTORY")
		case to == "-" && cli.IsTerminal(out.Stdout):
			return cli.Usagef("lockstep backup save: standard output is a terminal; redirect it or specify a file")
		}
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		write := func(w io.Writer) error {
			progress := &progressWriter{to: w, out: out, terminal: cli.IsTerminal(out.Stderr), began: time.Now()}
			defer progress.end()
			return admin.New(c).Backup(cmd.Context(), progress)
		}
		if to == "-" {
			return write(out.Stdout)
		}
		now := time.Now()
		var saved backupfiles.Saved
		if directory {
			saved, err = backupfiles.Add(to, c.Home().Name(), now, write)
		} else {
			saved, err = backupfiles.Save(to, f.replace, write)
		}
		if errors.Is(err, backupfiles.ErrExists) {
			return cli.Usagef("lockstep backup save: %w: choose another name, or add --replace", err)
		}
		if err != nil {
			return err
		}
		if *format != render.Table {
			err = render.Document(out.Stdout, *format, saved)
		} else {
			err = render.Fprintf(out.Stdout, "Saved %s\n", render.BackupLine(saved.File, saved.Bytes, saved.Backup, time.Now()))
		}
		if f.keep > 0 && err == nil {
			_, err = backupfiles.Prune(to, c.Home().Name(), saved.Backup.ClusterID, f.keep, now)
		}
		return err
	}
	return cmd
}

// progressWriter is a writer that periodically prints how many bytes have been written.
type progressWriter struct {
	to       io.Writer
	out      cli.Output
	terminal bool
	began    time.Time
	printed  time.Time
	bytes    int64
}

// Write implements io.Writer.
func (p *progressWriter) Write(data []byte) (int, error) {
	n, err := p.to.Write(data)
	p.bytes += int64(n)
	every := 10 * time.Second
	if p.terminal {
		every = 200 * time.Millisecond
	}
	if now := time.Now(); now.Sub(p.began) >= every && now.Sub(p.printed) >= every {
		p.printed = now
		if p.terminal {
			fmt.Fprintf(p.out.Stderr, "\r%s ", prose.FormatBytes(p.bytes))
		} else {
			p.out.Notef("backup in progress: %s so far", prose.FormatBytes(p.bytes))
		}
	}
	return n, err
}

func (p *progressWriter) end() {
	if p.terminal && !p.printed.IsZero() {
		fmt.Fprint(p.out.Stderr, "\r\033[K")
	}
}
