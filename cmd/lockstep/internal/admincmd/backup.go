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
		Args:    cmdline.RejectUnknownSubcommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(backupSaveCommand(conn, out))
	return cmd
}

type backupSaveFlags struct {
	overwrite bool
	keepCount int
}

func backupSaveCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f backupSaveFlags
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
	format := render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&f.overwrite, "replace", false, "overwrite FILE if it exists")
	flags.IntVar(&f.keepCount, "keep", 0, "number of backups of this cluster to keep in DIRECTORY (default: all)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		dst := args[0]
		info, err := os.Stat(dst)
		directory := err == nil && info.IsDir()
		switch {
		case cmd.Flags().Changed("keep") && (f.keepCount < 1 || !directory):
			return cli.Usagef("lockstep backup save: --keep requires a positive number and an existing DIRECTORY")
		case dst == "-" && cli.IsTerminal(out.Stdout):
			return cli.Usagef("lockstep backup save: standard output is a terminal; redirect it or specify a file")
		}
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		write := func(w io.Writer) error {
			progress := &progressWriter{dst: w, out: out, isTerminal: cli.IsTerminal(out.Stderr), startedAt: time.Now()}
			defer progress.clearProgressLine()
			return admin.New(c).Backup(cmd.Context(), progress)
		}
		if dst == "-" {
			return write(out.Stdout)
		}
		now := time.Now()
		var saved backupfiles.SavedFile
		if directory {
			saved, err = backupfiles.AddToSeries(dst, c.Home().Name(), now, write)
		} else {
			saved, err = backupfiles.Save(dst, f.overwrite, write)
		}
		if errors.Is(err, backupfiles.ErrExists) {
			return cli.Usagef("lockstep backup save: %w: choose another name, or add --replace", err)
		}
		if err != nil {
			return err
		}
		if *format != render.FormatTable {
			err = render.EncodeDocument(out.Stdout, *format, saved)
		} else {
			err = render.Fprintf(out.Stdout, "Saved %s\n", render.FormatBackupSummary(saved.File, saved.SizeBytes, saved.BackupHeader, time.Now()))
		}
		if f.keepCount > 0 && err == nil {
			_, err = backupfiles.Prune(dst, c.Home().Name(), saved.BackupHeader.ClusterID, f.keepCount, now)
		}
		return err
	}
	return cmd
}

type progressWriter struct {
	dst           io.Writer
	out           cli.Output
	isTerminal    bool
	startedAt     time.Time
	lastPrintedAt time.Time
	bytesWritten  int64
}

// Write implements io.Writer.
func (p *progressWriter) Write(data []byte) (int, error) {
	n, err := p.dst.Write(data)
	p.bytesWritten += int64(n)
	interval := 10 * time.Second
	if p.isTerminal {
		interval = 200 * time.Millisecond
	}
	if now := time.Now(); now.Sub(p.startedAt) >= interval && now.Sub(p.lastPrintedAt) >= interval {
		p.lastPrintedAt = now
		if p.isTerminal {
			fmt.Fprintf(p.out.Stderr, "\r%s ", prose.FormatBytes(p.bytesWritten))
		} else {
			p.out.Notef("backup in progress: %s so far", prose.FormatBytes(p.bytesWritten))
		}
	}
	return n, err
}

func (p *progressWriter) clearProgressLine() {
	if p.isTerminal && !p.lastPrintedAt.IsZero() {
		fmt.Fprint(p.out.Stderr, "\r\033[K")
	}
}
