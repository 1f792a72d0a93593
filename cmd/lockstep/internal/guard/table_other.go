//go:build unix && !linux

package guard

import (
	"fmt"
	"os/exec"
	"strings"
)

// CanKillDaemons reports whether CommandSpec.KillDaemons is supported. It is only supported on Linux.
func CanKillDaemons() bool { return false }

// sparesDaemons always returns false, because there are no guards on this platform.
func sparesDaemons(int) bool { return false }

// readAncestry returns at least the process and its ancestors below rootPID.
func readAncestry(_, rootPID int) []processEntry {
	table, _ := readProcessTable(rootPID) // if it fails, no process belongs to the command
	return table
}

// readProcessTable lists processes using ps(1). It omits session IDs because their format is not portable.
// They are not needed here, since daemons are reparented to init.
func readProcessTable(int) ([]processEntry, error) {
	out, err := exec.Command("ps", "-A", "-o", "pid=,ppid=,stat=,ucomm=").Output()
	if err != nil {
		return nil, fmt.Errorf("guard: ps: %w", err)
	}
	var table []processEntry
	for line := range strings.Lines(string(out)) {
		var p processEntry
		var state string
		if _, err := fmt.Sscan(line, &p.pid, &p.parentPID, &state, &p.name); err == nil {
			p.isZombie = strings.HasPrefix(state, "Z")
			table = append(table, p)
		}
	}
	return table, nil
}
