//go:build unix

package main

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
)

const systemdUnitName = "lockstepd.service"

// serviceCheckEnvVar is set when the check runs with the service's systemd settings.
const serviceCheckEnvVar = "LOCKSTEPD_CHECK_AS_SERVICE"

// minSystemdExitCode is the lowest exit code that systemd uses for failures to set up a process.
const minSystemdExitCode = 200

// systemdLifecyclePattern matches unit settings that control the service's lifecycle rather than its permissions.
var systemdLifecyclePattern = regexp.MustCompile(
	`^(Exec|Type|Restart|Watchdog|Timeout|Notify|Standard|Success|RemainAfterExit|PIDFile|Sockets|FileDescriptor|RuntimeDirectoryPreserve)`)

// buildServiceCheckCommand returns a command that checks the configuration with the service's user and sandbox
// settings. It returns nil if the service does not use this file, or if flags override it.
func buildServiceCheckCommand(nodeCfg *nodeconfig.Config) []string {
	overridden := false
	nodeCfg.Flags.VisitAll(func(f *pflag.Flag) { overridden = overridden || f.Changed })
	file, err := filepath.Abs(nodeCfg.File)
	if err != nil || nodeCfg.File == "" || overridden {
		return nil
	}
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return nil // systemd is not running
	}
	unit, err := exec.Command("systemctl", "cat", systemdUnitName).Output()
	if err != nil {
		return nil // there is no such service
	}
	return buildSystemdRunCommand(string(unit), file)
}

// buildSystemdRunCommand returns a systemd-run command that runs the check with the settings of a unit and its
// drop-ins. It returns nil if the unit does not use the file or runs as root.
func buildSystemdRunCommand(unit, file string) []string {
	command := []string{
		"systemd-run", "--quiet", "--wait", "--pipe", "--collect",
		"--property=RuntimeDirectoryPreserve=yes", "--setenv=" + serviceCheckEnvVar + "=1",
	}
	var start []string
	section, user := "", ""
	for line := range strings.Lines(unit) {
		line = strings.TrimSpace(line)
		key, value, setting := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "["):
			section = line
		case section != "[Service]", !setting, strings.HasPrefix(line, "#"), strings.HasPrefix(line, ";"):
		case key == "ExecStart":
			start = strings.Fields(value)
		case !systemdLifecyclePattern.MatchString(key):
			command = append(command, "--property="+line)
			if key == "User" {
				user = value
			}
		}
	}
	if user == "" || user == "root" || !slices.Contains(start, file) {
		return nil
	}
	return slices.Concat(command, []string{"--"}, start, []string{"--check"})
}

// runConfigCheckAsService runs a command built by buildServiceCheckCommand and returns the check's error. ran
// is false if systemd could not run the command.
func runConfigCheckAsService(command []string, stdout io.Writer) (ran bool, err error) {
	var stderr bytes.Buffer
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = stdout, &stderr
	err = cmd.Run()
	if err == nil {
		return true, nil
	}
	if code := cmd.ProcessState.ExitCode(); code >= minSystemdExitCode {
		return true, exitErrorf(exitcode.InvalidConfig,
			"systemd cannot start a process with the settings of %s (%d): see `journalctl --lines 20` for details", systemdUnitName, code)
	}
	reason, ran := strings.CutPrefix(strings.TrimSpace(stderr.String()), "lockstepd: ")
	return ran, exitErrorf(exitcode.Code(cmd.ProcessState.ExitCode()),
		"%s\nThe service would get this error. `systemctl cat %s` shows its settings.", reason, systemdUnitName)
}
