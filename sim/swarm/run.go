package swarm

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"lockstep/sim/checker"
)

// RunSummary is the result of one seed.
type RunSummary struct {
	Seed     uint64            `json:"seed"`
	Digest   Digest            `json:"digest"`
	Verdict  checker.Verdict   `json:"verdict"`
	Findings []checker.Finding `json:"findings,omitempty"`
	Counts   checker.Counts    `json:"counts"`
	// VirtualTime and WallTime are the run's simulated and wall-clock durations.
	VirtualTime time.Duration `json:"virtual_time_ns"`
	WallTime    time.Duration `json:"wall_time_ns"`
	WasRerun    bool          `json:"was_rerun,omitzero"`
	seedIndex   int
}

// Digest is the hash of a guest's output.
type Digest [32]byte

// String returns the digest in hexadecimal.
func (d Digest) String() string { return hex.EncodeToString(d[:]) }

func (d Digest) shortString() string { return fmt.Sprintf("%.12s", d) }

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// FormatResultLine returns the machine-readable result line.
func (r RunSummary) FormatResultLine() string {
	return fmt.Sprintf("seed=%d digest=%v verdict=%v", r.Seed, r.Digest, r.Verdict)
}

// NewRunSummary summarizes a checker result.
func NewRunSummary(seed uint64, res *checker.Result) RunSummary {
	return RunSummary{
		Seed: seed, Digest: res.OutputDigest, Verdict: res.Verdict, Findings: res.Findings, Counts: res.Counts,
		VirtualTime: res.RunnerResult.NemesisOutcome.VirtualTime, WallTime: res.WallTime,
	}
}

// describeDifference returns an error if two runs of the same plan differ. Runs that
// exceeded their time limit cannot be compared.
func describeDifference(a, b *checker.Result) error {
	if a.TimedOut || b.TimedOut || a.OutputDigest == b.OutputDigest && a.Verdict == b.Verdict {
		return nil
	}
	message := fmt.Sprintf("two runs of the same plan differ: digest %s (%v), then %s (%v)",
		Digest(a.OutputDigest).shortString(), a.Verdict, Digest(b.OutputDigest).shortString(), b.Verdict)
	for i, l := range a.History.Lines {
		if i >= len(b.History.Lines) {
			return fmt.Errorf("%s; the second history ends before event %d", message, l.Seq)
		}
		first, second := formatTruncatedJSON(l), formatTruncatedJSON(b.History.Lines[i])
		if first != second {
			return fmt.Errorf("%s; event %d was %s, then %s", message, l.Seq, first, second)
		}
	}
	if len(b.History.Lines) > len(a.History.Lines) {
		return fmt.Errorf("%s; the first history ends after event %d", message, len(a.History.Lines))
	}
	return errors.New(message + "; the histories are equal, but the guest's results differ")
}

func formatTruncatedJSON(line any) string {
	text, err := json.Marshal(line)
	if err != nil {
		return err.Error()
	}
	const limit = 300
	if len(text) > limit {
		text = append(text[:limit:limit], "..."...)
	}
	return string(text)
}
