package runner

import (
	"lockstep/chaos/nemesis"
	"lockstep/internal/testprobe"
	"lockstep/sim/monitors"
)

// ResultWord begins the last line of the program's output, which contains its RunResult.
const ResultWord = "result"

// RunResult is what a run reports apart from its history.
type RunResult struct {
	World    nemesis.Outcome   `json:"world"`
	Monitors monitors.Report   `json:"inside"`
	Marks    []testprobe.Count `json:"marks,omitempty"`
	// Broken is the reason why the run itself broke. It is not an oracle's verdict.
	Broken string `json:"broken,omitempty"`
}
