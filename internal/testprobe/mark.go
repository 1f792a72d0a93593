package testprobe

import "fmt"

// Mark identifies a rare branch that the simulator is expected to cover. Marks are small integers, so
// recording a hit is a single increment.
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

// Count is the number of times a mark was reached.
type Count struct {
	Mark string `json:"mark"`
	Hits uint64 `json:"hits"`
}
