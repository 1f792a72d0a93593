//go:build unix && !linux

package guard

import (
	"fmt"
	"os/exec"
	"strings"
)

// CanKillDaemons reports whether Spec.KillDaemons works here. Only on Linux does a guard adopt daemons.
func CanKillDaemons() bool { return false }

// processTable asks ps(1), which every Unix has. It leaves out sessions, which ps prints in different
// ways: a daemon has another parent anyway.
func processTable() ([]process, error) {
	out, err := exec.Command("ps", "-A", "-o", "pid=,ppid=,stat=").Output()
	if err != nil {
		return nil, fmt.Errorf("guard: ps: %w", err)
	}
	var table []process
	for line := range strings.Lines(string(out)) {
		var p process
		var state string
		if _, err := fmt.Sscan(line, &p.pid, &p.parent, &state); err == nil {
			p.zombie = strings.HasPrefix(state, "Z")
			table = append(table, p)
		}
	}
	return table, nil
}
