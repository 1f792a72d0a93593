//go:build !probes

package testprobe

import "fmt"

// Enabled reports whether this build has probes.
const Enabled = false

// Reached does nothing in this build.
func Reached(Mark) {}

// OnReached does nothing in this build.
func OnReached(Mark, func()) {}

// ActivateMutants returns an error if any mutant is named, because this build has none.
func ActivateMutants(mutants ...string) error {
	if len(mutants) > 0 {
		return fmt.Errorf("probe: this build has no mutants, so %q cannot act; build it with the overlay of sim/overlay/weave", mutants)
	}
	return nil
}

// MarkCounts returns nothing in this build.
func MarkCounts() []MarkCount { return nil }
