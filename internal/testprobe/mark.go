package testprobe

import "fmt"

// Mark identifies a rare branch that a swarm of runs must have taken. Marks are small numbers so
// that counting one costs a single addition.
type Mark uint16

// String returns the mark's description.
func (m Mark) String() string {
	if int(m) < len(markNames) {
		return markNames[m]
	}
	return fmt.Sprintf("mark(%d)", uint16(m))
}

// AllCoverage returns all marks in numerical order, in any build.
func AllCoverage() []Mark {
	all := make([]Mark, lastMark)
	for m := range lastMark {
		all[m] = m
	}
	return all
}

// Count says how often a mark was reached.
type Count struct {
	Mark  string `json:"mark"`
	Times uint64 `json:"times"`
}
