//go:build unix

package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
)

func serveCommand(stdout, stderr io.Writer) *cobra.Command {
	nodeCfg := nodeconfig.New()
	var file string
	var checkOnly bool
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a cluster node",
		Long: `Run a Lockstep node. Every option can be set in the configuration file or as a flag, and flags take
precedence. See docs/reference/configuration.md.

SIGTERM or SIGINT transfers leadership and shuts down gracefully. A second signal exits immediately.
SIGHUP reloads the certificates and log.level.`,
		Example: `  lockstepd serve --config node.yaml
  lockstepd serve --config node.yaml --check
  lockstepd serve --config node.yaml --log-level debug`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := loadAndValidateConfig(nodeCfg, file); err != nil {
				return err
			}
			if checkOnly {
				return runConfigCheck(stdout, nodeCfg)
			}
			return serveUntilSignal(cmd.Context(), nodeCfg, stderr)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "node configuration file (YAML)")
	cmd.Flags().BoolVar(&checkOnly, "check", false,
		"validate and print the configuration, then exit; when run as root, checks access as the service user")
	cmd.Flags().AddFlagSet(nodeCfg.Flags)
	groupServeFlags(cmd)
	return cmd
}

// groupServeFlags groups the flags in the help by the first word of their names.
func groupServeFlags(cmd *cobra.Command) {
	group := func(title string, prefixes ...string) {
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if prefix, _, _ := strings.Cut(f.Name, "-"); slices.Contains(prefixes, prefix) {
				names = append(names, f.Name)
			}
		})
		cmdline.GroupFlags(cmd, title, names...)
	}
	group("Node", "config", "check", "node", "data", "stop")
	group("Cluster", "cluster", "members", "operators", "federation", "form")
	group("Network", "listen", "advertise", "transport", "http", "proxy")
	group("TLS", "tls")
	group("Redis", "redis")
	group("Monitoring", "admin", "alerts", "log", "audit")
	group("Storage", "disk", "backup")
	group("Raft", "raft")
}

func loadAndValidateConfig(nodeCfg *nodeconfig.Config, file string) error {
	if file != "" {
		if err := nodeCfg.ReadFile(file); err != nil {
			return err
		}
	}
	err := nodeCfg.Validate()
	if err != nil && file == "" {
		err = fmt.Errorf("%w\nno --config FILE was given: "+
			"`lockstepd serve --help` lists all options, and `lockstepd dev` writes an example file for each of its nodes", err)
	}
	return err
}

func newLogger(s *nodeconfig.Settings, level slog.Leveler, w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: level}
	var handler slog.Handler = slog.NewTextHandler(w, options)
	if s.Log.Format == nodeconfig.LogFormatJSON {
		handler = slog.NewJSONHandler(w, options)
	}
	return slog.New(newRateLimitedLogHandler(handler, time.Now)).With("node", s.NodeID)
}

func serveUntilSignal(parent context.Context, nodeCfg *nodeconfig.Config, stderr io.Writer) error {
	ctx, forceCh, release := newShutdownContext(parent)
	defer release()
	defer reapOrphanProcesses()()
	go func() {
		<-forceCh // closed by the second signal
		fmt.Fprintln(stderr, "lockstepd: forced shutdown; no acknowledged data is lost")
		os.Exit(int(exitcode.Failure))
	}()
	return runNode(ctx, nodeCfg, stderr)
}
