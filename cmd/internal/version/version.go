// Package version returns the version of this build.
package version

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

// version is set by the linker: see the Makefile.
var version string

// String returns the version set by the Makefile, falling back to the module version and then to "devel".
func String() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return "devel"
}

// UserAgent returns the user agent string sent to nodes, such as "lockstep/1.2.0".
func UserAgent(program string) string { return program + "/" + String() }

// AddToCommand adds the --version flag and the version subcommand to root. help and args configure the subcommand.
func AddToCommand(root *cobra.Command, help string, args cobra.PositionalArgs) {
	root.Version = String()
	root.SetVersionTemplate(FormatBuildInfo(root.Name()) + "\n")
	root.AddCommand(&cobra.Command{
		Use: "version", Short: "Print version information", Long: help, Args: args,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), FormatBuildInfo(root.Name()))
			return err
		},
	})
}

// FormatBuildInfo returns the output of `PROGRAM version`.
func FormatBuildInfo(program string) string {
	return fmt.Sprintf("%s %s (%s, %s/%s%s)", program, String(), runtime.Version(), runtime.GOOS, runtime.GOARCH, formatCommitSuffix())
}

// formatCommitSuffix formats the VCS revision, which distinguishes builds that share a version number. It returns
// "" if the build has no VCS information.
func formatCommitSuffix() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return fmt.Sprintf(", commit %.8s", setting.Value)
		}
	}
	return ""
}
