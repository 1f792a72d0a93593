//go:build !probes

package testprobe

import "fmt"

// Enabled reports whether this build has probes.
const Enabled = false

// Reached does nothing in this build.
func Reached(Mark) {}

// Listen does nothing in this build.
func Listen(Mark, func()) {}

// Activate returns an error if any mutant is named, because this build has none.
func Activate(mutants ...string) error {
	if len(mutants) > 0 {
		return fmt.Errorf("probe: this build has no mutants, so %q cannot act; build it with the overlay of sim/overlay/weave", mutants)
	}
	return nil
}

// Coverage returns nothing in this build.
func Coverage() []Count { return nil }
