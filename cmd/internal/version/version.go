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

// String returns the version: the one set by the Makefile, else the module's version, else "devel".
func String() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return "devel"
}

// Agent returns the name by which a program identifies itself to nodes, such as "lockstep/1.2.0".
func Agent(program string) string { return program + "/" + String() }

// AddTo adds the flag --version and the subcommand version to root. help and args configure the subcommand.
func AddTo(root *cobra.Command, help string, args cobra.PositionalArgs) {
	root.Version = String()
	root.SetVersionTemplate(Line(root.Name()) + "\n")
	root.AddCommand(&cobra.Command{
		Use: "version", Short: "Print the version of this program", Long: help, Args: args,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), Line(root.Name()))
			return err
		},
	})
}

// Line returns the output of `PROGRAM version`.
func Line(program string) string {
	return fmt.Sprintf("%s %s (%s, %s/%s%s)", program, String(), runtime.Version(), runtime.GOOS, runtime.GOARCH, commit())
}

// commit tells apart the builds that lead up to a release, which all have its version. It is empty if Go has recorded none.
func commit() string {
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
