package testprobe

import "fmt"

// Mark identifies a rare branch that the simulator is expected to cover. Marks are small integers, so
// recording a hit is a single increment.
type Mark uint16

// String returns the mark's description.
func (m Mark) String() string {
	if int(m) < len(markDescriptions) {
		return markDescriptions[m]
	}
	return fmt.Sprintf("mark(%d)", uint16(m))
}

// AllMarks returns all marks in numerical order, in any build.
func AllMarks() []Mark {
	all := make([]Mark, markCount)
	for m := range markCount {
		all[m] = m
	}
	return all
}

// MarkCount is the number of times a mark was reached.
type MarkCount struct {
	Mark string `json:"mark"`
	Hits uint64 `json:"hits"`
}
