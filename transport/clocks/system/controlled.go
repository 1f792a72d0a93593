//go:build probes && unix

package system

import (
	"time"

	"lockstep/internal/probe/control"
	"lockstep/transport/clocks"
	"lockstep/transport/clocks/skewed"
)

// Clocks returns the machine's clocks, modified as this process's control page says. Production
// builds do not include this file.
func Clocks() clocks.Clocks {
	page, err := control.Mine()
	if err != nil {
		panic("clocks: " + err.Error()) // the test's environment is invalid
	}
	if page == nil {
		return machine()
	}
	return skewed.New(func() (time.Duration, skewed.Setting) {
		now, c := page.Clock()
		return now, skewed.Setting(c)
	})
}
