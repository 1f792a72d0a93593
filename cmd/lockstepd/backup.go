//go:build unix

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lockstep/cmd/internal/backupfiles"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/nodes/backup"
	"lockstep/nodes/disk/offline"
	"lockstep/nodes/group/recovery"
)

func backupCommand(stdout, stderr io.Writer) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "backup",
		SuggestFor: []string{"snapshot", "restore"},
		Short:      "Inspect or restore a backup, or back up a stopped node",
		Long: `Inspect, restore or create backups offline. To back up a running cluster, use "lockstep backup
save".

See docs/operate/backup-and-restore.md for the full procedure.`,
		Example: `  lockstepd backup inspect orders-20260501T030000Z.backup
  lockstepd backup restore orders-20260501T030000Z.backup --rehearse rehearsal`,
		Args: cmdline.RejectUnknownSubcommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(backupSaveCommand(stdout), backupInspectCommand(stdout), backupRestoreCommand(stdout, stderr))
	return cmd
}

func backupSaveCommand(stdout io.Writer) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save FILE | DIRECTORY | - --from DATA",
		Short: "Write a backup from a stopped node's data directory",
		Long: `Create a backup from a stopped node's snapshot and Raft log. Pass a directory to name the file
automatically, or "-" to write to standard output.

Use this as a last resort after losing a majority of nodes. Back up every surviving disk, then
restore the backup with the highest term and log index.`,
		Example: `  lockstepd backup save last-resort.backup --from /var/lib/lockstep`,
		Args:    requireArgCount(1, 1, "FILE"),
	}
	format := render.AddOutputFlag(cmd)
	replace := cmd.Flags().Bool("replace", false, "replace FILE if it exists")
	from := cmd.Flags().String("from", "", "data `directory` of a stopped node (required)")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		destination := args[0]
		if *from == "" {
			return usageErrorf("backup save: --from is missing; to back up a running cluster, use `lockstep backup save`")
		}
		if f, ok := stdout.(*os.File); ok && destination == "-" && term.IsTerminal(int(f.Fd())) {
			return usageErrorf("backup save: standard output is a terminal: redirect it, or specify a file")
		}
		cluster, write, err := readStoppedNodeData(*from)
		if err != nil {
			return err
		}
		if destination == "-" {
			return write(stdout)
		}
		var saved backupfiles.SavedFile
		if info, statErr := os.Stat(destination); statErr == nil && info.IsDir() {
			saved, err = backupfiles.AddToSeries(destination, cluster, time.Now(), write)
		} else {
			saved, err = backupfiles.Save(destination, *replace, write)
		}
		switch {
		case errors.Is(err, backupfiles.ErrExists):
			return usageErrorf("backup save: %w: choose another name, or add --replace", err)
		case err != nil:
			return err
		case *format != render.FormatTable:
			return render.EncodeDocument(stdout, *format, saved)
		}
		return render.Fprintf(stdout, "Saved %s\n", render.FormatBackupSummary(saved.File, saved.SizeBytes, saved.BackupHeader, time.Now()))
	}
	return cmd
}

// readStoppedNodeData reads a stopped node's data directory and returns a function that writes it as a backup.
func readStoppedNodeData(directory string) (cluster string, write func(io.Writer) error, err error) {
	stored, err := offline.Read(directory, slog.New(slog.DiscardHandler))
	if err != nil {
		return "", nil, withOfflineDataDirHint(err)
	}
	view := stored.Engine.View()
	h := backup.Header{
		Cluster: stored.Identity.Cluster, Node: stored.Identity.Node, Version: "offline", IsOfflineBackup: true,
		Index: stored.Index, Term: stored.Term, SavedAt: stored.SavedAt.UTC().Truncate(time.Second),
	}
	for _, s := range stored.LogEnd.Servers {
		h.Members = append(h.Members, backup.Member{Node: s.Node, Address: s.Address, IsVoter: s.IsVoter})
	}
	h.FillFromEngineView(view)
	return h.Cluster, func(w io.Writer) error { return backup.Write(w, h, view) }, nil
}

const maxInspectTableRows = 100

func backupInspectCommand(stdout io.Writer) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect FILE | DIRECTORY | -",
		Short: "Verify a backup and show its contents",
		Long: `Verify a backup's checksum and list its locks, sessions, leases and policies. Pass a directory to
inspect its newest backup, or "-" to read from standard input.`,
		Example: `  lockstepd backup inspect orders.backup
  lockstepd backup inspect orders.backup -o json | jq -r '.locks[].path'
  lockstepd backup inspect orders.backup -o json | jq .acl | lockstep acl load - --dry-run`,
		Args: requireArgCount(1, 1, "FILE"),
	}
	format := render.AddOutputFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		saved, state, err := readBackup(args[0], "" /* cluster */)
		if err != nil {
			return err
		}
		contents := render.NewBackupContents(saved.File, saved.SizeBytes, saved.BackupHeader, state.Engine.View())
		return render.WriteBackup(stdout, *format, contents, maxInspectTableRows, time.Now())
	}
	return cmd
}

// readBackup reads and verifies a backup file. For a directory, it reads the newest backup of the
// cluster, which may be empty if the directory is not shared.
func readBackup(file, cluster string) (saved backupfiles.SavedFile, s recovery.SavedState, err error) {
	if info, statErr := os.Stat(file); statErr == nil && info.IsDir() {
		file, err = backupfiles.FindNewest(file, cluster)
		if errors.Is(err, backupfiles.ErrMultipleClusters) || errors.Is(err, backupfiles.ErrOtherCluster) {
			return saved, s, usageErrorf("%w", err)
		}
		if err != nil {
			return saved, s, err
		}
	}
	in := os.Stdin
	if file != "-" {
		in, err = os.Open(file)
		if err != nil {
			return saved, s, err
		}
		defer in.Close()
	}
	counted := &io.LimitedReader{R: bufio.NewReaderSize(in, 256<<10), N: math.MaxInt64} // count the bytes read, since the input may be a pipe
	h, state, err := backup.Read(counted)
	switch {
	case errors.Is(err, backup.ErrNotBackup), errors.Is(err, backup.ErrUnsupportedVersion):
		return saved, s, usageErrorf("%s: %w", file, err)
	case errors.Is(err, backup.ErrCorrupt):
		return saved, s, fmt.Errorf("%s: %w; nothing was changed; try another backup", file, err)
	case err != nil:
		return saved, s, fmt.Errorf("%s: %w", file, err)
	}
	saved = backupfiles.SavedFile{File: file, SizeBytes: math.MaxInt64 - counted.N, BackupHeader: h}
	return saved, recovery.SavedState{Engine: state, Index: h.Index, Term: h.Term, SavedAt: h.SavedAt}, nil
}
