package runner

import (
	"lockstep/chaos/nemesis"
	"lockstep/internal/testprobe"
	"lockstep/sim/monitors"
)

// ResultLinePrefix is the prefix of the last output line, which contains the RunResult.
const ResultLinePrefix = "result"

// RunResult holds the results that are not part of the history.
type RunResult struct {
	NemesisOutcome nemesis.Outcome       `json:"nemesis_outcome"`
	MonitorReport  monitors.Report       `json:"monitors"`
	MarkCounts     []testprobe.MarkCount `json:"marks,omitempty"`
	// SimulatorError describes a failure of the simulation itself, as opposed to an oracle finding.
	SimulatorError string `json:"simulator_error,omitempty"`
}
